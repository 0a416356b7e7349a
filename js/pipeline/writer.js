// What is asked of the target: which revisions it lacks, and to write documents.
import { outgoing, suspendMultipart } from '../attachments/upload.js';
import { asRows, revsOf } from '../protocol/changes.js';
import { isWrapped } from '../pouchdb/wrappers.js';
import { badShape, isFinal, reasonOf, toError } from '../errors.js';
import { inMainThread, yieldToEventLoop } from '../platform/environment.js';
import { utf8Length } from '../util/json.js';
import { Divider, STOCK_BATCH_SIZE } from '../http/adaptive-batcher.js';
import { cutHistories } from './stem-revisions.js';

/** To a server. Proxies accept bodies of 1 MB by default. */
const REQUESTS = {
  entries: 500,
  first: 600_000,
  least: 4_000,
  most: 1_000_000,
  ms: 1_000,
  atOnce: 3,
};
/** Each names an id and its revisions only. */
const DIFFS = { ...REQUESTS, entries: 2_000, first: 250_000 };
/** Each is one document with large attachments. */
const UPLOADS = { ...REQUESTS, entries: 1, atOnce: 2 };
/**
 * To a database of this process, counted in documents. In a page, one part is one task that
 * hands the documents to the browser: from 50 ms on, a person feels that the page stops. The
 * thread works less than half of this time, but shares its processor.
 */
const LOCAL = { entries: Infinity, first: 50, least: 25, most: 100, ms: 40, atOnce: 1 };
const IN_ONE_GO = {
  entries: Infinity,
  first: Infinity,
  least: 1,
  most: Infinity,
  ms: Infinity,
  atOnce: 1,
};

/**
 * @typedef {{ docs: any[], results: any[], failure?: any, samples?: Sample[] }} Written the documents that were answered for, as
 *   `bulkDocs` does; with `failure`, not all were
 * @typedef {import('../replication/checkpointer.js').Sample} Sample
 * @typedef {{ left: Set<any>, results: any[], samples: Sample[], failure?: any }} Outcome `left`: no answer yet
 * @typedef {{ signal: AbortSignal, complete: (docs: any[]) => Promise<boolean> }} Run `complete` gives documents the
 *   attachments that were left to the target, and tells whether there were any
 */

export class Target {
  #stockBatchSize;

  /** @param {import('./pipeline.js').Place} place */
  constructor({ target, options, chosen, stats, progress }) {
    this.revsLimit = target.isRemote ? undefined : chosen.revsLimit;
    this.#stockBatchSize = options.batch_size ?? STOCK_BATCH_SIZE;
    this.stats = stats;
    this.progress = progress;
    this.database = target;
    this.options = { timeout: options.timeout };
    const limits = (/** @type {any} */ own) => ({
      ...own,
      ...(target.isRemote && target.patience),
    });
    this.diffs = new Divider(limits(DIFFS));
    this.writes = new Divider(
      target.isRemote ? limits(REQUESTS) : inMainThread ? LOCAL : IN_ONE_GO,
    );
    this.uploads = new Divider(limits(UPLOADS));
  }

  /**
   * What it lacks of these rows.
   * @param {any[]} rows of a feed
   * @param {AbortSignal} signal
   * @returns {Promise<{ missing: Record<string, { missing: string[] }>, refused: any[] }>} `refused` as results of `bulkDocs`
   */
  async missing(rows, signal) {
    const { database } = this;
    const revs = revsOf(rows);
    if (!database.isRemote)
      return {
        missing: await /** @type {import('../database/pouch-database.js').Local} */ (database).own(
          'revsDiff',
        )(revs),
        refused: [],
      };
    if (!database.isUnmodified('revsDiff'))
      return { missing: await database.handle.revsDiff(revs), refused: [] };
    const texts = Object.entries(revs).map(([id, own]) => ({
      id,
      text: `${JSON.stringify(id)}:${JSON.stringify(own)}`,
    }));
    const { answers, refused, failure } = await this.diffs.all(
      texts,
      ({ text }) => utf8Length(text),
      async (part, ms) => {
        const answer = await database.post(
          '_revs_diff',
          `{${part.map(({ text }) => text).join()}}`,
          { doing: 'Comparing revisions', what: 'diff', ms },
        );
        if (!answer || !Object.values(answer).every((each) => Array.isArray(each?.missing)))
          throw toError(badShape('a diff without `missing`'), 'Comparing revisions', database.base);
        return asRequested(answer, revs);
      },
      { signal, stats: this.stats },
    );
    if (failure) throw failure;
    return {
      missing: Object.assign(Object.create(null), ...answers.map(({ answer }) => answer)),
      refused: refused.map(({ entry, error }) => refusal({ _id: entry.id }, error)),
    };
  }

  /**
   * Writes documents as they are, with their histories. They are divided below what is wrapped
   * around `bulkDocs`: a wrapper would change, or encrypt, again what is sent again.
   * @param {any[]} docs
   * @param {Run} run
   * @returns {Promise<Written>}
   */
  async write(docs, run) {
    const { database } = this;
    if (this.revsLimit) await cutHistories(database.handle, docs, this.revsLimit);
    // Copies: some wrappers change the documents themselves.
    const given = isWrapped(database.handle, 'bulkDocs')
      ? docs.map((doc) => ({ ...doc }))
      : [...docs];
    let sent = given;
    /** @type {Outcome} */
    const outcome = { left: new Set(), results: [], samples: [] };
    const own = async (/** @type {{ docs: any[] }} */ { docs: all }) => {
      sent = all;
      outcome.left = new Set(all);
      await (database.isRemote
        ? this.toServer(database, outcome, run)
        : this.toLocal(outcome, run));
      return outcome.results;
    };
    try {
      const results = await database.through('bulkDocs', own)(
        { docs: given, new_edits: false },
        this.options,
      );
      return {
        docs: answeredDocs(docs, sent, outcome.left),
        results,
        failure: outcome.failure,
        samples: outcome.samples,
      };
    } catch (failure) {
      return { docs: [], results: [], failure };
    }
  }

  /** @param {Outcome} outcome @param {Run} run */
  async toLocal(outcome, { signal, complete }) {
    const write = (/** @type {any[]} */ part) =>
      this.database.own('bulkDocs')({ docs: part, new_edits: false }, this.options);
    const { refused, failure } = await this.writes.all(
      [...outcome.left],
      () => 1,
      async (part) => {
        await yieldToEventLoop();
        const results = await write(part).catch(async (/** @type {any} */ error) => {
          // An attachment that was left to the target may be gone by now, with the leaf that had it.
          if (error?.status !== 412 || !(await complete(part))) throw error;
          return write(part);
        });
        this.wrote(outcome, part, results);
      },
      { signal, stats: this.stats },
    );
    this.blame(
      outcome,
      refused.map(({ entry: doc, error }) => ({ doc, error })),
      failure,
    );
  }

  /**
   * @param {import('../database/http-database.js').Remote} remote @param {Outcome} outcome @param {Run} run
   */
  async toServer(remote, outcome, { signal }) {
    for (const part of splitAtDesignDocs([...outcome.left], this.#stockBatchSize)) {
      const bodies = (await outgoing(part, remote)).map((body, at) => ({ doc: part[at], body }));
      const failedUploads = await this.upload(
        remote,
        outcome,
        bodies.filter(({ body }) => typeof body !== 'string'),
        signal,
      );
      if (outcome.failure) return;
      // What was not taken with its attachments behind it goes as any other.
      const left = bodies.filter(({ doc }) => outcome.left.has(doc));
      const texts = await Promise.all(
        left.map(async ({ doc, body }) => ({
          doc,
          text: typeof body === 'string' ? body : await body.inline(),
        })),
      );
      const { refused, failure } = await this.writes.all(
        texts,
        ({ text }) => utf8Length(text) + 1,
        async (entries, ms) => {
          const body = `{"new_edits":false,"docs":[${entries.map(({ text }) => text).join()}]}`;
          const rows = await remote.post('_bulk_docs', body, {
            doing: 'Writing documents',
            what: 'write',
            ms,
          });
          const sent = entries.map(({ doc }) => doc);
          const errors = errorsOf(rows, sent, remote.base);
          const isAccepted = (/** @type {any} */ doc) => !errors.some(({ id }) => id === doc._id);
          if (sent.some((doc) => failedUploads.has(doc) && isAccepted(doc)))
            suspendMultipart(remote);
          this.wrote(outcome, sent, errors, body.length);
        },
        { signal, stats: this.stats },
      );
      this.blame(
        outcome,
        refused.map(({ entry: { doc }, error }) => ({ doc, error })),
        failure,
      );
      if (outcome.failure) return;
    }
  }

  /**
   * Documents with large attachments, each in a request of its own. Those that came through before
   * an earlier attempt broke off are not sent again.
   * @param {import('../database/http-database.js').Remote} remote @param {Outcome} outcome
   * @param {{ doc: any, body: any }[]} bodies @param {AbortSignal} signal
   * @returns {Promise<Set<any>>} the documents whose request failed. They, and those not tried, stay in `outcome.left`
   */
  async upload(remote, outcome, bodies, signal) {
    const failed = new Set();
    if (bodies.length === 0) return failed;
    const { missing, refused } = await this.missing(asRows(bodies.map(({ doc }) => doc)), signal);
    const isThere = (/** @type {any} */ { doc: { _id, _rev } }) =>
      !missing[_id]?.missing.includes(_rev) && !refused.some(({ id }) => id === _id);
    this.wrote(
      outcome,
      bodies.filter(isThere).map(({ doc }) => doc),
      [],
    );
    const left = bodies.filter((body) => !isThere(body));
    // The first one tells whether the server takes them.
    for (const part of [left.slice(0, 1), left.slice(1)]) {
      const { failure } = await this.uploads.all(
        part,
        ({ body }) => body.length,
        async ([{ doc, body }], ms) => {
          failed.add(doc);
          await body.send(remote, ms);
          failed.delete(doc);
          this.wrote(outcome, [doc], [], body.length);
        },
        { signal, stats: this.stats },
      );
      // A 401 falls back too: it may come from `validate_doc_update`, which `_bulk_docs` reports in a row.
      if (failure && !isFinal(failure)) {
        const mayJsonSucceed =
          !signal.aborted && !failure.retryAfter && (await remote.patience.answers());
        if (!mayJsonSucceed) outcome.failure = failure;
      }
      if (failed.size > 0) break;
    }
    return failed;
  }

  /** The target answered for these. @param {Outcome} outcome @param {any[]} docs @param {any[]} results @param {number} [bytes] */
  wrote(outcome, docs, results, bytes = 0) {
    for (const doc of docs) outcome.left.delete(doc);
    outcome.results.push(...results);
    const sample =
      this.database.isRemote && docs.find(({ _id }) => !results.some(({ id }) => id === _id));
    if (sample)
      outcome.samples.push({ id: sample._id, rev: sample._rev, uploadedAt: performance.now() });
    this.stats.docsWritten += docs.length - results.length;
    this.stats.bytesSent += bytes;
    this.progress('writing');
  }

  /**
   * These cannot be written, though others can.
   * @param {Outcome} outcome @param {{ doc: any, error: any }[]} refused @param {any} failure
   */
  blame(outcome, refused, failure) {
    for (const { doc, error } of refused) {
      outcome.left.delete(doc);
      outcome.results.push(refusal(doc, error));
    }
    outcome.failure = failure;
  }
}

/**
 * CouchDB respells some revisions, such as those in upper case, which would then pass for present. If the
 * response names a revision that was not requested, all requested ones of that document count as missing.
 * @param {Record<string, { missing: string[] }>} diff @param {Record<string, string[]>} requested
 */
function asRequested(diff, requested) {
  for (const [id, entry] of Object.entries(diff)) {
    const revs = requested[id];
    if (revs && entry.missing.some((rev) => !revs.includes(rev))) entry.missing = revs;
  }
  return diff;
}

/**
 * With PouchDB, a design document validates the batches after its own. So it is written after the other
 * documents of that batch, and before later ones.
 * @param {any[]} docs @param {number} batchSize PouchDB's
 * @returns {any[][]} groups to write one after the other
 */
function splitAtDesignDocs(docs, batchSize) {
  const isDesign = (/** @type {any} */ { _id: id }) => id.startsWith('_design/');
  const groups = [];
  let start = 0;
  for (let offset = 0; offset < docs.length; offset += batchSize) {
    const end = offset + batchSize;
    const designDocs = docs.slice(offset, end).filter(isDesign);
    if (designDocs.length === 0) continue;
    groups.push(
      docs.slice(start, end).filter((doc) => !isDesign(doc)),
      designDocs,
    );
    start = end;
  }
  return [...groups, docs.slice(start)];
}

/**
 * The documents for which the target responded.
 * @param {any[]} docs @param {any[]} sent the same after wrappers, which may reorder or drop some
 * @param {Set<any>} unanswered those of `sent` without a response
 */
function answeredDocs(docs, sent, unanswered) {
  if (unanswered.size === 0 && sent.length === docs.length) return docs;
  const answered = new Set(
    sent.filter((doc) => !unanswered.has(doc)).map(({ _id, _rev }) => `${_id} ${_rev}`),
  );
  return docs.filter(({ _id, _rev }) => answered.has(`${_id} ${_rev}`));
}

/**
 * Checks a response of `_bulk_docs` against the request. With `new_edits: false`, CouchDB lists only
 * the documents that it rejected. Other servers list all.
 * @param {any} rows @param {any[]} docs that were sent @param {string} url
 * @returns {any[]} an error result for each revision that is not confirmed
 * @throws if the response is not about these documents
 */
function errorsOf(rows, docs, url) {
  const invalid = (/** @type {string} */ reason) =>
    toError(badShape(reason), 'Writing documents', url);
  if (!Array.isArray(rows)) throw invalid('no list of documents');
  const errors = new Map();
  for (const row of rows) {
    const leaves = docs.filter(({ _id }) => _id === row?.id);
    if (leaves.length === 0) throw invalid('the response names a document that was not sent');
    const named = leaves.find(({ _rev }) => _rev === row.rev);
    if (row.error) {
      for (const doc of named ? [named] : leaves)
        errors.set(doc, asStock({ ...row, rev: doc._rev }));
    } else if (row.rev && !named) {
      for (const doc of leaves)
        errors.set(doc, refusal(doc, invalid(`the server stored revision ${row.rev} instead`)));
    }
  }
  return [...errors.values()];
}

/** @param {{ _id: string, _rev?: string }} doc @param {any} error of the request for this document alone */
function refusal({ _id: id, _rev: rev }, error) {
  const { name, status = 500, code } = error;
  const reason = `${id}: ${reasonOf(error.message === id ? { error: name } : error)}`;
  return {
    id,
    ...(rev && { rev }),
    error: name || 'error',
    name,
    status,
    reason,
    message: reason,
    code,
  };
}

/**
 * A row of `_bulk_docs` as stock's adapter hands it on (pouchdb-errors,
 * `generateErrorFromResponse`): callers read `name` and `status`.
 * @param {any} row
 */
function asStock(row) {
  const status = row.error === 'conflict' ? 409 : (row.status ?? 500);
  return { ...row, name: row.error, status, message: row.reason, stack: new Error().stack };
}
