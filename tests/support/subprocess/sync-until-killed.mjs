// A device that syncs and writes until it is killed: node sync-until-killed.mjs URL FOLDER NUMBER. It
// prints the id of each document that the database took.
import { createRequire } from 'node:module';
import fastSync from '../../../dist/index.js';

const PouchDB = createRequire(import.meta.url)('pouchdb').plugin(fastSync);
const [url, folder, number] = process.argv.slice(2);
const db = new PouchDB(folder);
db.sync(url, { live: true, retry: true, batch_size: 50 });
for (let count = 0; ; count += 1) {
  const { id } = await db.put({ _id: `device-${number}-${count}` });
  process.stdout.write(`${id}\n`);
  await new Promise((resolve) => {
    setTimeout(resolve, 5);
  });
}
