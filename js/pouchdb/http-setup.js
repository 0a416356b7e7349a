// PouchDB creates a missing remote database on the first use of its handle, and never again (`setup()`
// in pouchdb-adapter-http). Our requests bypass the handle, so a replication has to trigger that setup.
// Otherwise, the app's first own call would recreate a database that has been deleted since.
import { sleep } from '../http/retry.js';

/** Failed setups per replication. A gateway may reject the request every time. */
const MAX_FAILURES = 3;

export class HandleSetup {
  #run;
  #timeoutMs;
  #failures = 0;
  /** Set while a setup is running, and after it has succeeded. @type {Promise<void> | undefined} */
  #attempt;
  #stopWaiting = () => {};
  #isClosed = false;

  /**
   * @param {() => Promise<unknown>} run makes a call on the handle that triggers its setup
   * @param {number} timeoutMs how long to wait for the setup, whose request cannot be aborted
   */
  constructor(run, timeoutMs) {
    this.#run = run;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Starts the setup if it is still needed. Call this right after a successful request to the
   * database, so that the setup neither creates it nor counts as a failed login.
   */
  start() {
    if (this.#attempt || this.#isClosed || this.#failures >= MAX_FAILURES) return;
    const wait = new AbortController();
    this.#stopWaiting = () => wait.abort();
    this.#attempt = sleep(this.#timeoutMs, wait.signal);
    this.#runOnce().then(() => wait.abort());
  }

  async #runOnce() {
    try {
      await this.#run();
    } catch {
      this.#failures += 1;
      this.#attempt = undefined;
    }
  }

  /** Resolves when the running setup, if any, has ended or timed out. Never rejects. */
  async settled() {
    await this.#attempt;
  }

  /** Stops waiting, and prevents further setups. */
  close() {
    this.#isClosed = true;
    this.#stopWaiting();
  }
}

/**
 * Runs the setup of a handle. Sends no request if it is already set up, or has `skip_setup`.
 * @param {any} handle whose `fetch` method is PouchDB's own
 * @throws the error of the setup
 */
export async function runSetupOnly(handle) {
  // `setup()` is private. `fetch()` awaits it and then reads the headers, where we stop it from sending a request of its own.
  const interruption = new Error('The setup is complete');
  const options = {
    get headers() {
      throw interruption;
    },
  };
  try {
    await handle.fetch('', options);
  } catch (error) {
    if (error !== interruption) throw error;
  }
}
