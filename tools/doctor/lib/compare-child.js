// Child process of `pouchdb-doctor compare`. Replicates into a LevelDB directory with one variant.
import PouchDB from 'pouchdb';
import { serveParent } from '../../shared/child-process.js';
import { measurePull } from '../../shared/measure.js';
import { VARIANTS } from '../../shared/variants.js';
import { openRemote } from './connect.js';

/**
 * @typedef {object} PullParams
 * @property {import('../../shared/variants.js').Variant} variant
 * @property {import('./connect.js').Address} address
 * @property {object} options - Replication options.
 * @property {string} directory - Where to create the local database.
 */

serveParent({
  /**
   * @param {PullParams} params
   * @param {(progress: { docsWritten: number }) => void} emit
   * @returns {Promise<number>} The duration in ms.
   */
  async pull({ variant, address, options, directory }, emit) {
    if (VARIANTS[variant].usesPlugin) PouchDB.plugin((await import('pouchdb-fast-sync')).default);
    const local = new PouchDB(directory);
    await local.info();
    const { ms } = await measurePull(variant, local, openRemote(address), {
      options,
      observe(replication) {
        replication.on('change', ({ docs_written }) => emit({ docsWritten: docs_written }));
      },
    });
    await local.close();
    return ms;
  },
});
