// One run of the main benchmark: its preparation, the timed part, and reading the result. Used in
// Node (node-child.mjs) and in Chromium (page.mjs).
import { measureReplication } from '../doctor/runner/measure.js';

/**
 * Documents per `bulkDocs` call for each baseline. A baseline writes the dataset straight into the
 * local database, which shows how much of a pull's time the writes alone take.
 */
const BASELINE_BATCH_SIZES = { baseline: Infinity, baseline1000: 1000 };

/** Documents per `bulkDocs` call when filling the local database before a push. */
const SEED_BATCH_SIZE = 500;

/** The benchmark records when this many documents are readable: enough to fill a first screen. */
const FIRST_SCREEN_DOCS = 100;

/** @typedef {keyof typeof BASELINE_BATCH_SIZES} Baseline */
/** @typedef {import('../doctor/runner/variants.js').Variant | Baseline} Method */
/** @typedef {Record<string, string>} LeafRevs Sorted, space-separated revisions by document ID. */

/**
 * @typedef {object} Job
 * @property {Method} method - How the documents get into the target.
 * @property {import('./scenarios.mjs').Scenario['direction']} direction
 * @property {string} [sourceUrl] - Unset for a push.
 * @property {string} [targetUrl] - Unset if the target is local.
 * @property {object} options - Replication options to add to those of the variant.
 * @property {{ targetUrl?: string }[]} warmups - One entry per untimed warm-up run.
 */

/**
 * @typedef {import('../doctor/runner/measure.js').Measurement & { firstScreenMs?: number }} WorkloadResult
 */

export const BASELINE_NAMES = /** @type {Baseline[]} */ (Object.keys(BASELINE_BATCH_SIZES));

/**
 * @param {Method} method
 * @returns {method is Baseline}
 */
export function isBaseline(method) {
  return method in BASELINE_BATCH_SIZES;
}

/**
 * Collects the leaf revisions from a changes feed that was read with `style: 'all_docs'`.
 *
 * @param {{ results: { id: string, changes: { rev: string }[] }[] }} feed
 * @returns {LeafRevs}
 */
export function getLeafRevs({ results }) {
  const entries = results.map(({ id, changes }) => {
    const revs = changes.map(({ rev }) => rev);
    return [id, revs.sort().join(' ')];
  });
  return Object.fromEntries(entries);
}

/** Call `prepare`, `run` and `readLeafRevs`, in that order. */
export class Workload {
  #PouchDB;
  #job;
  #localOptions;
  #loadDocs;
  /** @type {PouchDB.Database | undefined} */
  #local;
  /** @type {object[]} */
  #baselineDocs = [];

  /**
   * @param {any} PouchDB
   * @param {Job} job
   * @param {{ name: string, adapter: string }} localOptions - Options of the local database.
   * @param {() => Promise<object[]>} loadDocs - Loads the dataset. Called only if it is needed.
   */
  constructor(PouchDB, job, localOptions, loadDocs) {
    this.#PouchDB = PouchDB;
    this.#job = job;
    this.#localOptions = localOptions;
    this.#loadDocs = loadDocs;
  }

  /** Does the untimed work: warm-up runs, opening the local database, and filling it if needed. */
  async prepare() {
    const { method, direction, warmups } = this.#job;
    for (const [index, { targetUrl }] of warmups.entries()) await this.#warmUp(index, targetUrl);
    if (direction !== 'remote') {
      this.#local = new this.#PouchDB(this.#localOptions);
      await this.#local.info();
    }
    if (isBaseline(method)) this.#baselineDocs = await this.#loadDocs();
    if (direction === 'push') await this.#writeLocally(await this.#loadDocs(), SEED_BATCH_SIZE);
    if (direction === 'resync') await this.run();
  }

  /**
   * Does the timed work.
   *
   * @returns {Promise<WorkloadResult>}
   */
  run() {
    const { method } = this.#job;
    return isBaseline(method) ? this.#measureBaseline(method) : this.#measureVariant(method);
  }

  /** Returns the leaf revisions of the local database, or `undefined` if the run has none. */
  async readLeafRevs() {
    if (!this.#local) return undefined;
    return getLeafRevs(await this.#local.changes({ since: 0, style: 'all_docs' }));
  }

  /**
   * @param {number} index
   * @param {string | undefined} targetUrl
   */
  async #warmUp(index, targetUrl) {
    const job = { ...this.#job, targetUrl, warmups: [] };
    const localOptions = { ...this.#localOptions, name: `${this.#localOptions.name}-${index}` };
    const warmup = new Workload(this.#PouchDB, job, localOptions, this.#loadDocs);
    await warmup.prepare();
    await warmup.run();
    await warmup.#local?.destroy();
  }

  /** @param {Baseline} baseline */
  async #measureBaseline(baseline) {
    const docs = this.#baselineDocs;
    const startedAt = performance.now();
    await this.#writeLocally(docs, BASELINE_BATCH_SIZES[baseline]);
    return { ms: performance.now() - startedAt, docsWritten: docs.length, writeFailures: 0 };
  }

  /** @param {import('../doctor/runner/variants.js').Variant} variant */
  async #measureVariant(variant) {
    /** @type {number | undefined} */
    let firstScreenMs;
    const start = (/** @type {object} */ options) => this.#startReplication(options);
    const measurement = await measureReplication(variant, start, {
      options: this.#job.options,
      observe(replication, elapsedMs) {
        // For a two-way sync, only the pull is of interest.
        (replication.pull ?? replication).on('change', ({ docs_written }) => {
          if (docs_written >= FIRST_SCREEN_DOCS) firstScreenMs ??= elapsedMs();
        });
      },
    });
    return { ...measurement, firstScreenMs };
  }

  /** @param {object} options */
  #startReplication(options) {
    const { direction, sourceUrl, targetUrl } = this.#job;
    switch (direction) {
      case 'pull':
      case 'resync':
        return this.#local.replicate.from(sourceUrl, options);
      case 'push':
        return this.#local.replicate.to(targetUrl, options);
      case 'sync':
        return this.#local.sync(sourceUrl, options);
      case 'remote':
        return this.#PouchDB.replicate(sourceUrl, targetUrl, options);
    }
  }

  /**
   * @param {object[]} docs
   * @param {number} batchSize
   */
  async #writeLocally(docs, batchSize) {
    for (let start = 0; start < docs.length; start += batchSize) {
      await this.#local.bulkDocs(docs.slice(start, start + batchSize), { new_edits: false });
    }
  }
}
