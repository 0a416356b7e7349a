// `pouchdb-doctor sync URL FOLDER`: pulls a database into a LevelDB directory. The checkpoint is
// stored in that directory, so an interrupted pull resumes where it stopped.
import { mkdir, readdir } from 'node:fs/promises';
import PouchDB from 'pouchdb';
import fastSync from 'pouchdb-fast-sync';
import { CliError, ExitCode } from '../../shared/cli-error.js';
import { formatApproximateDuration, pluralize } from '../../shared/format.js';
import { connect } from './connect.js';
import { toReplicationOptions } from './options.js';
import { clearStatus, formatProgressBar, onInterrupt, showStatus } from './terminal.js';

const RESUME_HINT = 'Run the same command again to continue.';

/**
 * The command's result, which `--json` prints as is.
 *
 * @typedef {object} SyncResult
 * @property {boolean} complete - False if the user interrupted the sync.
 * @property {number} written - Revisions written by this run.
 * @property {number} documents - Documents in the local database afterwards.
 * @property {number} seconds
 */

/**
 * @param {string[]} operands
 * @param {import('./options.js').Flags} flags
 * @returns {Promise<number>} The exit code.
 */
export async function runSync([url, directory], flags) {
  const options = toReplicationOptions(flags);
  await checkDirectory(directory);
  PouchDB.plugin(fastSync);
  const { db: source } = await connect(url);
  const target = await openLocal(directory);
  try {
    const result = await pull(source, target, options);
    console.log(flags.json ? JSON.stringify(result, null, 2) : formatResult(result, directory));
    return result.complete ? ExitCode.SUCCESS : ExitCode.INTERRUPTED;
  } catch (error) {
    const reason = String(error.reason ?? error.message ?? error).replace(/\.$/, '');
    const document = error.id && !reason.includes(error.id) ? `${error.id}: ` : '';
    throw new CliError(`${document}${reason}. ${RESUME_HINT}`);
  } finally {
    await target.close();
  }
}

/**
 * @param {PouchDB.Database} source
 * @param {PouchDB.Database} target
 * @param {object} options
 * @returns {Promise<SyncResult>}
 */
async function pull(source, target, options) {
  const startedAt = performance.now();
  let interrupted = false;
  /** @type {any} */
  const replication = target.replicate.from(source, options);
  const removeInterruptHandler = onInterrupt(() => {
    interrupted = true;
    replication.cancel();
  });
  replication.on('status', ({ totalChanges: total, pendingChanges: pending, remaining }) => {
    if (!total || pending === null) return;
    const timeLeft = remaining ? `, ${formatApproximateDuration(remaining)} left` : '';
    showStatus(formatProgressBar(total - pending, total) + timeLeft);
  });
  try {
    const { docs_written: written } = await replication;
    const seconds = (performance.now() - startedAt) / 1000;
    const { doc_count: documents } = await target.info();
    return { complete: !interrupted, written, documents, seconds };
  } finally {
    removeInterruptHandler();
    clearStatus();
  }
}

/**
 * @param {SyncResult} result
 * @param {string} directory
 */
function formatResult({ complete, written, documents, seconds }, directory) {
  const lines = [
    `${pluralize(written, 'revision')} written in ${formatApproximateDuration(seconds)}; ` +
      `${directory} contains ${pluralize(documents, 'document')}.`,
  ];
  if (!complete) lines.push(`Stopped. ${RESUME_HINT}`);
  return lines.join('\n');
}

/** @param {string} directory */
async function openLocal(directory) {
  try {
    await mkdir(directory, { recursive: true });
    const db = new PouchDB(directory);
    await db.info();
    return db;
  } catch (error) {
    if (/LOCK: (Resource temporarily|already held)/.test(error.message)) {
      throw new CliError(`${directory} is in use by another process.`);
    }
    throw new CliError(`${directory} cannot be opened: ${error.message}`);
  }
}

/**
 * Throws unless the directory is missing, empty or a LevelDB database. LevelDB would otherwise mix
 * its files with the user's files.
 *
 * @param {string} directory
 */
async function checkDirectory(directory) {
  const files = await readdir(directory).catch((error) => {
    if (error.code === 'ENOENT') return [];
    throw new CliError(`${directory} is not a folder.`, ExitCode.USAGE);
  });
  const isLevelDb = files.includes('CURRENT');
  if (files.length > 0 && !isLevelDb) {
    throw new CliError(
      `${directory} contains other files. Choose an empty folder, or one that does not exist yet.`,
      ExitCode.USAGE,
    );
  }
}
