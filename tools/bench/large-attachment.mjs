// Checks that a very large attachment, with small documents before and after it, replicates intact,
// and reports each variant's time and peak memory. It is not part of `npm run bench`, because it
// transfers hundreds of megabytes. It requires a real CouchDB.
//
// Usage: node tools/bench/large-attachment.mjs [--mb 200] [--only LIST] [--fast-options JSON]
import { createHash } from 'node:crypto';
import path from 'node:path';
import { Readable } from 'node:stream';
import { parseArgs } from 'node:util';
import { loadPouchDB } from '../demo/load-pouchdb.mjs';
import { withTempDir } from '../doctor/lib/temp-dir.js';
import { serveParent, withChild } from '../doctor/runner/child-process.js';
import { formatError, formatMegabytes, formatSeconds } from '../doctor/runner/format.js';
import { measurePull } from '../doctor/runner/measure.js';
import { runVariants } from '../doctor/runner/variants.js';
import { generateRandomBytes } from './datasets.mjs';
import { Environment } from './environment.mjs';
import { getPeakMemoryBytes, resetPeakMemory } from './peak-memory.mjs';

/** The number of small documents before the large one, and also after it. */
const SMALL_DOCS_PER_SIDE = 500;

const LARGE_DOC_ID = 'large';
const ATTACHMENT_NAME = 'large.bin';

/** @returns {Promise<number>} The number of variants that failed, which is the exit code. */
async function main() {
  const { values } = parseArgs({
    options: {
      mb: { type: 'string', default: '200' },
      only: { type: 'string', default: 'builtin,plugin' },
      'fast-options': { type: 'string' },
    },
  });
  const megabytes = Number(values.mb);
  const options = values['fast-options'] ? { fastSync: JSON.parse(values['fast-options']) } : {};
  // The embedded server would hold the whole attachment in memory.
  const environment = await Environment.start({ requireCouchDB: true });
  try {
    const dbName = await createSource(environment, megabytes);
    const url = environment.getDatabaseUrl(dbName, { useProxy: false });
    const expectedDigest = computeDigest(megabytes);
    const passed = await runVariants(
      (variant) => checkVariant({ variant, url, options }, expectedDigest),
      { names: values.only.split(',') },
    );
    return Object.values(passed).filter((hasPassed) => !hasPassed).length;
  } finally {
    await environment.close();
  }
}

/**
 * Yields the attachment one megabyte at a time, so that it is never entirely in memory.
 *
 * @param {number} megabytes
 */
function* generateAttachment(megabytes) {
  for (let index = 0; index < megabytes; index++) yield generateRandomBytes(1e6, String(index));
}

/** @param {number} megabytes */
function computeDigest(megabytes) {
  const hash = createHash('md5');
  for (const chunk of generateAttachment(megabytes)) hash.update(new Uint8Array(chunk));
  return `md5-${hash.digest('base64')}`;
}

/**
 * @param {Environment} environment
 * @param {number} megabytes
 * @returns {Promise<string>} The name of the database.
 */
async function createSource(environment, megabytes) {
  const dbName = await environment.createDatabase();
  const writeSmallDocs = (/** @type {string} */ idPrefix) => {
    const docs = Array.from({ length: SMALL_DOCS_PER_SIDE }, (_, index) => ({
      _id: `${idPrefix}-${index}`,
      index,
    }));
    return environment.request('POST', `/${dbName}/_bulk_docs`, JSON.stringify({ docs }));
  };
  await writeSmallDocs('before');
  await environment.request(
    'PUT',
    `/${dbName}/${LARGE_DOC_ID}/${ATTACHMENT_NAME}`,
    /** @type {ReadableStream} */ (Readable.toWeb(Readable.from(generateAttachment(megabytes)))),
    'application/octet-stream',
  );
  await writeSmallDocs('after');
  return dbName;
}

/**
 * Pulls in a child process and prints the result.
 *
 * @param {{ variant: string, url: string, options: object }} params
 * @param {string} expectedDigest
 * @returns {Promise<boolean>} Whether everything arrived intact.
 */
async function checkVariant(params, expectedDigest) {
  const label = params.variant.padEnd(8);
  try {
    const { ms, peakMemoryBytes, docsWritten, digest } = await withTempDir((tempDir) =>
      withChild(new URL(import.meta.url), (child) => child.call('pull', { ...params, tempDir })),
    );
    const isIntact = digest === expectedDigest && docsWritten === 2 * SMALL_DOCS_PER_SIDE + 1;
    const details = [
      formatSeconds(ms, 1),
      `${formatMegabytes(peakMemoryBytes, 0)} of memory`,
      `${docsWritten} documents`,
      isIntact ? 'intact' : 'NOT INTACT',
    ];
    console.log(label + details.join(', '));
    return isIntact;
  } catch (error) {
    console.log(`${label}failed: ${formatError(error)}`);
    return false;
  }
}

/** The child process's side of {@link checkVariant}. */
async function pull({ variant, url, options, tempDir }) {
  const PouchDB = await loadPouchDB(variant);
  const local = new PouchDB(path.join(tempDir, 'local'));
  await local.info();
  resetPeakMemory();
  const { ms, docsWritten } = await measurePull(variant, local, url, { options });
  const peakMemoryBytes = getPeakMemoryBytes();
  const { _attachments } = await local.get(LARGE_DOC_ID);
  return { ms, peakMemoryBytes, docsWritten, digest: _attachments[ATTACHMENT_NAME].digest };
}

const isChildProcess = Boolean(process.send);
if (isChildProcess) serveParent({ pull });
else process.exitCode = await main();
