// Measures the peak memory use of a push. It runs as a separate process, so that the test runner's
// memory is not counted.
//
//   node push-memory.mjs DB_PATH fill BYTES COUNT
//     Creates a document with COUNT attachments of BYTES bytes each.
//   node push-memory.mjs DB_PATH builtin|withWasm URL
//     Pushes to URL and prints JSON: the number of documents `written`, and the peak resident set
//     size in bytes `before` the push and overall (`peak`).

import fastSync from '../../../dist/index.js';
import { loadFreshPouchDB } from '../pouchdb.mjs';

const [dbPath, command, ...commandArgs] = process.argv.slice(2);
const PouchDB = loadFreshPouchDB();
if (command === 'withWasm') PouchDB.plugin(fastSync);
const db = new PouchDB(dbPath);

if (command === 'fill') {
  const [attachmentBytes, attachmentCount] = commandArgs.map(Number);
  const attachments = {};
  for (let index = 0; index < attachmentCount; index += 1) {
    attachments[`${index}.bin`] = {
      content_type: 'application/octet-stream',
      data: Buffer.alloc(attachmentBytes, index + 1),
    };
  }
  await db.put({ _id: 'large', _attachments: attachments });
} else {
  const [url] = commandArgs;
  const before = getPeakRssBytes();
  const { docs_written: written } = await db.replicate.to(url);
  console.log(JSON.stringify({ written, before, peak: getPeakRssBytes() }));
}
await db.close();

function getPeakRssBytes() {
  return process.resourceUsage().maxRSS * 1024;
}
