// Figures of one direction, for `sync.fastSync.stats`.

export class Stats {
  constructor() {
    this.began = performance.now();
    /** When the replication ended. @type {number | undefined} */
    this.ended = undefined;
    /** @type {Record<string, number>} */
    this.requests = {};
    this.bytes = 0;
    this.bytesSent = 0;
    this.writeMs = 0;
    this.feedMs = 0;
    this.diffMs = 0;
    this.failures = 0;
    this.retries = 0;
    this.singleGets = false;
    this.docsWritten = 0;
    /** Rows whose documents the target had. */
    this.present = 0;
    /** Changes that were dealt with before this batch, those of the batch, and those behind it. */
    this.finished = 0;
    this.batch = 0;
    /** @type {number | null} */
    this.behind = null;
    /** `docsWritten` and `present` when the batch began. */
    this.before = 0;
    /** An attempt begins: what was not saved comes again. */
    this.isAgain = false;
    /** Revisions that the source named and has no more, as `id@rev`. @type {string[]} */
    this.goneRevisions = [];
    /** Why the engine was not used, if it was not. @type {string | null} */
    this.withoutEngine = null;
    /** What the engine counted in runs that have ended. @type {any} */
    this.engine = {};
    /** @type {() => any} */
    this.running = () => null;
  }

  /** @param {string} what @param {number} bytes below 0 where it failed @param {number} [sent] of documents */
  count(what, bytes, sent = 0) {
    this.bytesSent += sent;
    this.requests[what] = (this.requests[what] ?? 0) + 1;
    if (bytes < 0) this.failures += 1;
    else this.bytes += bytes;
  }

  /** A batch begins. @param {number} rows @param {number | null} behind it, where the source tells */
  handed(rows, behind) {
    const { total } = this;
    if (!this.isAgain) this.finished += this.batch;
    else if (total !== null && behind !== null) this.finished = Math.max(0, total - rows - behind);
    this.isAgain = false;
    this.batch = rows;
    this.behind = behind;
    this.before = this.docsWritten + this.present;
  }

  /** Changes that are still to be dealt with, and with those that were. */
  get left() {
    // A change may bring several documents.
    const done = Math.min(this.batch, this.docsWritten + this.present - this.before);
    return this.behind === null ? null : this.batch - done + this.behind;
  }

  get total() {
    return this.behind === null ? null : this.finished + this.batch + this.behind;
  }

  /** @param {any} figures of a run */
  add(figures) {
    this.engine = sum(this.engine, figures);
    this.running = () => null;
  }

  all() {
    const engine = sum(this.engine, this.running());
    return {
      withoutEngine: this.withoutEngine,
      requests: { ...this.requests },
      requestsTotal: Object.values(this.requests).reduce((a, b) => a + b, 0),
      bytes: this.bytes,
      bytesSent: this.bytesSent,
      docsWritten: this.docsWritten,
      retries: (engine.retries ?? 0) + this.retries,
      failures: (engine.failures ?? 0) + this.failures,
      peakBufferBytes: engine.peakBufferBytes ?? 0,
      gone: this.goneRevisions.length,
      goneRevisions: [...this.goneRevisions],
      singleGets: this.singleGets,
      attachmentsOneByOne: engine.piecewiseUntil > 0,
      ms: {
        total: (this.ended ?? performance.now()) - this.began,
        feed: this.feedMs,
        documents: engine.docsMs ?? 0,
        diff: this.diffMs,
        write: this.writeMs,
      },
    };
  }
}

/** @param {any} a @param {any} b */
function sum(a, b) {
  /** @type {any} */
  const out = { ...a };
  for (const [name, value] of Object.entries(b ?? {})) {
    if (typeof value === 'number' && name !== 'peakBufferBytes')
      out[name] = (out[name] ?? 0) + value;
    else if (Array.isArray(value)) out[name] = [...(out[name] ?? []), ...value];
    else if (typeof value === 'number') out[name] = Math.max(out[name] ?? 0, value);
    else out[name] = out[name] || value;
  }
  return out;
}
