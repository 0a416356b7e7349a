// One of the three syncs of `compare`, in a process of its own. The clock begins
// with the first use of the URL; loading and opening come before.
import { once } from 'node:events';
import PouchDB from 'pouchdb';
import { open } from './remote.js';

process.once('disconnect', () => process.exit());
const [{ who, address, options, folder }] = await once(process, 'message');
if (who === 'plugin') PouchDB.plugin((await import('pouchdb-fast-sync')).default);
const target = new PouchDB(folder);
await target.info();
const began = performance.now();
try {
  const replication = target.replicate.from(open(address), {
    ...options,
    ...(who === 'tuned' && { batch_size: 1000 }),
  });
  replication.on('change', ({ docs_written: written }) => void process.send?.({ written }));
  await replication;
  const seconds = (performance.now() - began) / 1000;
  await target.close();
  process.send?.({ seconds }, () => process.exit());
} catch (/** @type {any} */ error) {
  process.send?.({ failed: error.reason ?? error.message ?? String(error) }, () => process.exit(1));
}
