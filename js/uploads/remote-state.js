// The ledger of the remote database in a running replication. Both directions of a `sync` share it.
import { changesOptions, filterOf } from '../protocol/changes.js';
import { remoteIdentity } from '../util/url.js';
import { lacksAny } from '../database/database.js';
import { remember, remembered } from '../database/server-cache.js';
import { leavesOf, revisionKey } from '../protocol/revisions.js';
import { Evidence } from './evidence.js';
import { Ledger, scopeOf } from './ledger.js';

/** Pulled revisions kept in memory. A push that lags further behind diffs them. */
const MAX_RECENT_REVISIONS = 20_000;
/** Changes that a check for a restore looks up: one batch of PouchDB's. */
const SAMPLE_ROWS = 100;

/** @typedef {import('../database/database.js').Database} Database */

/**
 * The ledger of the database that was last reached under this name. Sends no request.
 * @param {any} db a local PouchDB
 * @param {any} remote a PouchDB or a URL
 * @returns {Promise<Ledger | undefined>} undefined if it was never reached
 */
export async function findLedger(db, remote) {
  const { id } = await remembered(db, remote);
  return id === undefined ? undefined : new Ledger(db, remoteIdentity(remote), id);
}

export class RemoteState {
  /** @type {Promise<Ledger> | undefined} */
  #ledger;
  /** @type {Set<string>} */
  #recentlyPulled = new Set();
  #wasRewound = false;

  /** @param {Database} local @param {Database} remote */
  constructor(local, remote) {
    /** @readonly */
    this.local = /** @type {import('../database/pouch-database.js').Local} */ (local);
    /** @readonly */
    this.remote = remote;
  }

  /** Identifies the server on first use. */
  ledger() {
    this.#ledger ??= this.#openLedger().catch((error) => {
      this.#ledger = undefined;
      throw error;
    });
    return this.#ledger;
  }

  /** Called after a failure: the server may have been restored or replaced. */
  reset() {
    this.#ledger = undefined;
    this.#recentlyPulled.clear();
  }

  async #openLedger() {
    const { local, remote } = this;
    const id = await remote.id();
    const isCouch = remote.isRemote && (await remote.isCouch());
    const identity = remoteIdentity(remote.handle);
    try {
      return new Ledger(
        local.handle,
        identity,
        await remember(local.handle, remote.handle, id, isCouch),
      );
    } catch {
      // A full disk must not stop a push. But offline, the URL would still lead to the previous server's ledger.
      const previous = await findLedger(local.handle, identity).catch(() => undefined);
      await previous?.rewind();
      return new Ledger(local.handle, identity, id);
    }
  }

  /** Whether all leaves of a local change have just been pulled. @param {any} row */
  wasPulled(row) {
    return (
      this.#recentlyPulled.size > 0 &&
      leavesOf(row).every((leaf) => this.#recentlyPulled.has(revisionKey(leaf)))
    );
  }

  /**
   * Records that the server has the leaves of these rows. Call it before they are written, so that they
   * never count as pending.
   * @param {any[]} rows
   */
  async recordPulled(rows) {
    const present = rows.filter((row) => !this.wasPulled(row)).flatMap(leavesOf);
    if (present.length === 0) return;
    if (this.#recentlyPulled.size > MAX_RECENT_REVISIONS) this.#recentlyPulled.clear();
    for (const leaf of present) this.#recentlyPulled.add(revisionKey(leaf));
    try {
      const [ledger, info] = await Promise.all([this.ledger(), this.local.info()]);
      // Each revision is going to take one sequence. The estimate only decides when the hashes are deleted.
      await ledger.record({ present, presentSeq: info.update_seq + present.length });
    } catch {
      // The revisions count as pending until a push has passed them.
    }
  }

  /** Whether {@link rewind} was called. */
  get wasRewound() {
    return this.#wasRewound;
  }

  /** Discards all evidence, because the server has lost documents. */
  async rewind() {
    this.#wasRewound = true;
    this.#recentlyPulled.clear();
    const ledger = await this.ledger();
    await ledger.rewind();
  }

  /**
   * Rewinds if the server lacks any of a sample of the revisions that it is recorded to have. For
   * replications whose checkpoints cannot tell. Never rejects: a gateway may deny the request to a reader.
   * @param {any} options the filter of the push
   */
  async checkForRestore(options) {
    const sample = await this.#sampleRecorded(options).catch(() => []);
    const hasLostRevisions =
      sample.length > 0 && (await lacksAny(this.remote, sample).catch(() => false));
    if (hasLostRevisions) await this.rewind();
  }

  /** A restore loses the newest revisions first. @param {any} options */
  async #sampleRecorded(options) {
    const evidence = await new Evidence(await this.ledger(), scopeOf(options)).load();
    const filter = filterOf(options);
    for (let span = SAMPLE_ROWS; evidence.lastSeq > 0; span *= 4) {
      const since = Math.max(0, evidence.lastSeq - span);
      /** @type {{ results: any[] }} */
      const { results } = await this.local.changes({
        ...changesOptions(options),
        since,
        limit: SAMPLE_ROWS,
      });
      const sample = results
        .filter(filter)
        .flatMap((row) => leavesOf(row).filter((leaf) => evidence.isOnServer(leaf, row.seq)));
      if (sample.length > 0 || since === 0) return sample;
    }
    return [];
  }

  /** Ends the denials of revisions that both databases turn out to have. @param {any[]} rows of the server's feed */
  async recordShared(rows) {
    if (rows.length === 0) return;
    const ledger = await this.ledger();
    await ledger.record({ present: rows.flatMap(leavesOf) });
  }
}
