// Attachments through the public methods of a database: those that a batch's documents
// name are asked for one by one.
import { isLoginFailure, tellsGone } from '../errors.js';
import { isSafeId } from '../protocol/paths.js';
import { isThrottled } from '../http/retry.js';
import { AttachmentDownload } from './download.js';
import { attachmentsOf } from './resolver.js';
import { isTransient } from './scheduler.js';

/** After this many documents in a row have used up their retries, the server is assumed to fail for all. */
const MAX_CONSECUTIVE_FAILURES = 10;

/**
 * A document whose attachments cannot be read does not stop the others.
 * @param {import('../database/database.js').Database} source
 * @param {any[]} docs
 * @param {import('./scheduler.js').Lanes} lanes
 * @param {any} [target] handle of a local database, whose attachments need no download
 * @returns {Promise<{ docs: any[], failures: { doc: any, error: any }[], gone: any[] }>} those that are whole, what is wrong
 *   with others, and those that the source has no more
 */
export async function attach(source, docs, lanes, target) {
  const { handle } = source;
  const remote = source.isRemote && source.isUnmodified('getAttachment') ? source : undefined;
  let consecutiveFailures = 0;
  /** @type {{ doc: any, error: any }[]} */
  const failures = [];
  /** @type {any[]} */
  const gone = [];
  const whole = await Promise.all(
    docs.map(async (doc) => {
      if (attachmentsOf(doc).length === 0) return [doc];
      const download = remote && new AttachmentDownload(remote, lanes, doc);
      const reused = remote && target ? await readUnchanged(target, doc) : undefined;
      try {
        await Promise.all(
          attachmentsOf(doc).map(async ([name, entry]) => {
            entry.data = reused?.get(name);
            entry.data ??= await (download
              ? download.get(name)
              : lanes.run(() => getAttachment(handle, doc, name)));
            delete entry.stub;
            delete entry.length;
          }),
        );
        consecutiveFailures = 0;
        return [doc];
      } catch (/** @type {any} */ error) {
        if (lanes.isStopped || isLoginFailure(error) || isThrottled(error)) throw error;
        if (handle._remote && isTransient(error)) {
          consecutiveFailures += 1;
          if (consecutiveFailures > MAX_CONSECUTIVE_FAILURES || !(await remote?.patience.answers()))
            throw error;
        }
        if (download ? error.isGone : await isGone(handle, doc)) gone.push(doc);
        else failures.push({ doc, error });
        return [];
      }
    }),
  );
  return { docs: whole.flat(), failures, gone };
}

/**
 * The attachments of `doc` that the target's winning revision has with the same digest.
 * @param {any} target @param {any} doc
 * @returns {Promise<Map<string, any>>} their data by name
 */
async function readUnchanged(target, doc) {
  const unchanged = new Map();
  try {
    const current = await target.get(doc._id);
    for (const [name, { digest }] of attachmentsOf(doc)) {
      if (digest && current._attachments?.[name]?.digest === digest)
        unchanged.set(name, await getAttachment(target, current, name));
    }
  } catch {
    // Usually, the document is new. Whatever was not read is downloaded.
  }
  return unchanged;
}

/**
 * With the revision: without it, a losing leaf would get the winner's bytes.
 * @param {any} handle @param {any} doc @param {string} name
 */
export function getAttachment(handle, { _id: id, _rev: rev }, name) {
  return handle.getAttachment(id, name, { rev });
}

/**
 * It was edited and compacted meanwhile: its successor has a row of its own further on.
 * @param {any} handle @param {any} doc
 */
function isGone(handle, { _id: id, _rev: rev }) {
  if (handle._remote && !isSafeId(id)) return false;
  return handle.get(id, { rev }).then(() => false, tellsGone);
}
