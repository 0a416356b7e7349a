// `pouchdb-doctor sync URL FOLDER`: one pull, which goes on where the last one was
// stopped, since the checkpoint is in the folder.
import { mkdir, readdir } from 'node:fs/promises';
import PouchDB from 'pouchdb';
import fastSync from 'pouchdb-fast-sync';
import { formatApproximateDuration, pluralize } from '../runner/format.js';
import { replicationOptions } from './options.js';
import { reach } from './remote.js';
import { bar, onInterrupt, status, wrapped } from './terminal.js';
import { Told } from './told.js';

/** @param {string[]} positionals @param {import('./options.js').Options} options */
export async function sync([url, folder], { json, ...rest }) {
  const chosen = replicationOptions(rest);
  await refuseOthers(folder);
  const { db: source } = await reach(url);
  PouchDB.plugin(fastSync);
  const target = await opened(folder);
  const began = performance.now();
  let stopped = false;
  try {
    /** @type {any} */
    const replication = target.replicate.from(source, chosen);
    const off = onInterrupt(() => {
      stopped = true;
      replication.cancel();
    });
    replication.on('progress', (/** @type {any} */ { total, pending, remaining }) => {
      if (total)
        status(
          `${bar(total - pending, total)}${remaining ? `, ${formatApproximateDuration(remaining)} left` : ''}`,
        );
    });
    const result = await replication;
    off();
    status();
    const seconds = (performance.now() - began) / 1000;
    const { doc_count: documents } = await target.info();
    const explained = replication.fastSync?.explain?.();
    if (json)
      console.log(
        JSON.stringify(
          { complete: !stopped, written: result.docs_written, documents, seconds, explained },
          null,
          2,
        ),
      );
    else {
      console.log(
        `${pluralize(result.docs_written, 'revision')} written in ${formatApproximateDuration(seconds)}; ${folder} holds ${pluralize(documents, 'document')}.`,
      );
      if (explained && result.docs_written > 0) console.log(wrapped(explained));
      if (stopped) console.log('Stopped. Run the same command again to continue.');
    }
    return stopped ? 130 : 0;
  } catch (/** @type {any} */ error) {
    status();
    throw new Told(
      `${String(error.reason ?? error.message ?? error).replace(/\.?$/, '.')} Run the same command again to continue.`,
    );
  } finally {
    await target.close();
  }
}

/** @param {string} folder */
async function opened(folder) {
  try {
    await mkdir(folder, { recursive: true });
    const target = new PouchDB(folder);
    await target.info();
    return target;
  } catch (/** @type {any} */ error) {
    const isLocked = /LOCK: (Resource temporarily|already held)/.test(error.message);
    throw new Told(
      isLocked
        ? `Another process has ${folder} open.`
        : `${folder} cannot be opened: ${error.message}`,
    );
  }
}

/** leveldb would put its files among whatever is there. @param {string} folder */
async function refuseOthers(folder) {
  const files = await readdir(folder).catch((error) => {
    if (error.code === 'ENOENT') return [];
    throw new Told(`${folder} is not a folder.`, 2);
  });
  if (files.length > 0 && !files.includes('CURRENT'))
    throw new Told(
      `${folder} contains other files. Choose an empty folder, or one that does not exist yet.`,
      2,
    );
}
