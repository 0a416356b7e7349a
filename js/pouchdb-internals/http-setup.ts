// Lets a replication count as the one-time setup of the app's remote PouchDB instance.
//
// PouchDB creates a missing remote database on the first use of an instance, and never again
// (`setup` in pouchdb-adapter-http). The plugin's requests bypass the instance, so the app's first
// own call would recreate a database that was deleted since.
import { clone } from '../util/clone.ts';
import type { DatabaseOptions } from './members.ts';

export class HttpSetup {
  #isComplete = false;

  /** Whether the database has existed, so that the instance must not create it again. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** Call this when the database has responded to a request of the plugin. */
  complete(): void {
    this.#isComplete = true;
  }

  /**
   * Returns a copy of the options for the adapter, in which `skip_setup` becomes true once the
   * setup is complete. The adapter reads that option before each request.
   */
  createAdapterOptions(options: DatabaseOptions): DatabaseOptions {
    return new Proxy(clone(options), {
      get: (target, name): unknown =>
        name === 'skip_setup' && this.#isComplete ? true : Reflect.get(target, name),
      // The adapter copies a plain object, but keeps any other (`clone` in pouchdb-utils).
      getPrototypeOf: () => HttpSetup.prototype,
    });
  }
}
