// Runs one contestant after the other, then compares what the first and the last left: the order of things, and the workers
// that do them.
//
// Decides that no two run at once, since they would share the network, and that nothing stays behind: a worker's
// database is deleted at its start, at its end, and when it is stopped half-way. Knows nothing of the page.
import { RpcClient } from '../tools/doctor/runner/rpc.js';
import { runVariants } from '../tools/doctor/runner/variants.js';
import { diffSnapshots } from '../tools/doctor/runner/snapshot.js';
import { WHO } from './words.js';

/** One tab at a time: the databases of two would have the same names. */
const LOCK = 'pouchdb-fast-sync-race';
/** PouchDB's prefix of IndexedDB names. */
const PREFIX = '_pouch_';

/** @typedef {import('./words.js').Who} Who */
/** @typedef {import('./contestant.js').Outcome} Outcome */
/** @typedef {{sync: Record<Who, import('./contestant.js').Sync>}} Job */
/**
 * @typedef {object} Listener
 * @property {(who: Who) => void} started
 * @property {(who: Who, progress: {docs: number, ms: number, received: number}) => void} progress
 * @property {(who: Who, requests: import('./meter.js').Request[]) => void} requests
 * @property {(who: Who, outcome: Outcome) => void} synced
 * @property {(who: Who, failure: import('./contestant.js').Failure) => void} failed
 * @property {(who: Who, read: number) => void} comparing documents read so far
 */
/** @typedef {{documents: number, leaves: number, differences: import('../tools/doctor/runner/snapshot.js').Difference[]}} Comparison */

export class BusyError extends Error {}
export class Cancelled extends Error {}

/**
 * @param {Job} job @param {Listener} listener @param {AbortSignal} signal
 * @returns {Promise<Comparison | undefined>} nothing when one of the two failed, which the listener was told
 * @throws {Cancelled | BusyError}
 */
export async function race(job, listener, signal) {
  // Locks exist where the page came over https or from this machine.
  if (!navigator.locks) return run(job, listener, signal);
  return navigator.locks.request(LOCK, { ifAvailable: true }, (lock) => {
    if (!lock) throw new BusyError();
    return run(job, listener, signal);
  });
}

/** @param {Job} job @param {Listener} listener @param {AbortSignal} signal @returns {Promise<Comparison | undefined>} */
async function run(job, listener, signal) {
  const contestants = WHO.map((who) => new Contestant(who, listener));
  const cancel = () => contestants.forEach((contestant) => contestant.stop(new Cancelled()));
  signal.addEventListener('abort', cancel);
  try {
    if (signal.aborted) throw new Cancelled();
    /** @type {Set<Who>} */
    const done = new Set();
    // The quickest first: nobody wants to look at an empty page.
    await runVariants(
      async (who) => {
        const contestant = contestants[WHO.indexOf(who)];
        try {
          await contestant.do('open', { name: contestant.name, plugin: who === 'plugin' });
          listener.started(who);
          listener.synced(who, await contestant.do('sync', job.sync[who]));
          done.add(who);
        } catch (error) {
          if (error instanceof Cancelled) throw error;
          listener.failed(who, /** @type {any} */ (error));
        }
      },
      { names: [...WHO].reverse() },
    );
    if (!done.has('builtin') || !done.has('plugin')) return undefined;
    const [builtin, plugin] = [
      await contestants[0].do('describe'),
      await contestants[2].do('describe'),
    ];
    const documents = Object.values(plugin);
    return {
      documents: documents.length,
      leaves: documents.reduce((sum, { leaves }) => sum + Object.keys(leaves).length, 0),
      differences: diffSnapshots(builtin, plugin),
    };
  } finally {
    signal.removeEventListener('abort', cancel);
    await Promise.all(contestants.map((contestant) => contestant.end()));
  }
}

/** A worker, as something that can be asked for one thing after the other. */
class Contestant {
  #worker = new Worker('contestant.js');
  #client;

  /** @param {Who} who @param {Listener} listener */
  constructor(who, listener) {
    this.who = who;
    this.name = `pouchdb-fast-sync-page-${who}`;
    this.#client = new RpcClient(
      (request) => this.#worker.postMessage(request),
      (event) => {
        if (event.progress) listener.progress(who, event.progress);
        else if (event.requests) listener.requests(who, event.requests);
        else listener.comparing(who, event.described);
      },
    );
    this.#worker.onmessage = ({ data }) => this.#client.receive(data);
    this.#worker.onerror = (event) => {
      event.preventDefault();
      this.stop(new Error(event.message || 'its script could not be loaded'));
    };
  }

  /** @param {string} duty @param {any} [arg] @returns {Promise<any>} */
  do(duty, arg) {
    return this.#client.call(duty, arg);
  }

  /** @param {Error} reason */
  stop(reason) {
    this.#worker.terminate();
    this.#client.close(reason);
  }

  /** Without a trace. */
  async end() {
    await this.do('close').catch(() => {});
    this.#worker.terminate();
    await new Promise((resolve) => {
      const request = indexedDB.deleteDatabase(PREFIX + this.name);
      request.onsuccess = request.onerror = () => resolve(undefined);
    });
  }
}
