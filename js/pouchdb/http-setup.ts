// Triggers the one-time setup of the app's remote PouchDB instance.
//
// PouchDB creates a missing remote database on the first use of an instance, and never again
// (`setup` in pouchdb-adapter-http). The plugin's requests bypass the instance. If it did not
// trigger the setup, the app's first own call would recreate a database that was deleted since.
import type { Log } from '../log.js';
import { sleep } from '../util/async.js';
import type { PouchInstance } from './internals.js';

/** Failed setups per replication. A gateway may reject the request every time. */
const MAX_FAILURES = 3;

export class HttpSetup {
  readonly #runSetup: () => Promise<unknown>;
  readonly #timeoutMs: number;
  readonly #log: Log;
  #failures = 0;
  /** Set while a setup is running, and after one has succeeded. */
  #current: { settled: Promise<void>; stopWaiting: AbortController } | undefined;
  #isClosed = false;

  /**
   * @param runSetup - Makes a call on the instance that triggers its setup.
   * @param timeoutMs - How long to wait for the setup, whose request cannot be aborted.
   */
  constructor(runSetup: () => Promise<unknown>, timeoutMs: number, log: Log) {
    this.#runSetup = runSetup;
    this.#timeoutMs = timeoutMs;
    this.#log = log;
  }

  /**
   * Starts the setup if it is still needed. Call this right after a successful request to the
   * database, so that the setup neither creates the database nor counts as a failed login.
   */
  start(): void {
    if (this.#current || this.#isClosed || this.#failures >= MAX_FAILURES) return;
    const stopWaiting = new AbortController();
    this.#current = { settled: sleep(this.#timeoutMs, stopWaiting.signal), stopWaiting };
    void this.#run().then(() => stopWaiting.abort());
  }

  /** Resolves when the running setup, if any, has ended or timed out. Never rejects. */
  async settled(): Promise<void> {
    await this.#current?.settled;
  }

  /** Stops waiting, and prevents further setups. */
  close(): void {
    this.#isClosed = true;
    this.#current?.stopWaiting.abort();
  }

  async #run(): Promise<void> {
    try {
      await this.#runSetup();
    } catch (error) {
      this.#log.debug("The setup of the app's remote PouchDB instance failed", error);
      this.#failures += 1;
      this.#current = undefined;
    }
  }
}

/**
 * Runs the setup of an instance whose `fetch` method is PouchDB's own. No request is sent if it is
 * already set up, or has `skip_setup`.
 *
 * @throws The error of the setup.
 */
export async function runSetupOnly(db: PouchInstance): Promise<void> {
  // `setup` is private. `fetch` awaits it and then reads `headers`, so throwing there prevents the
  // actual request.
  const interruption = new Error('The setup is complete');
  const init = {
    get headers(): Headers {
      throw interruption;
    },
  };
  try {
    await db.fetch?.('', init);
  } catch (error) {
    if (error !== interruption) throw error;
  }
}
