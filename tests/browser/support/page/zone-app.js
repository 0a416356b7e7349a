// An app with zone.js, for zones.slow.test.mjs. Like Angular's `NgZone`, its zone observes which timers
// are pending in it. The page loads zone.js, PouchDB and the plugin before this script.

const { Zone, PouchDB: Database } = /** @type {any} */ (globalThis);

const BACKOFF_MS = 50;

let timerCount = 0;

/** For each event, the names of the zones in which its listener has run. */
const zonesByEvent = {};

const appZone = Zone.current.fork({
  name: 'app',
  onScheduleTask(delegate, _current, target, task) {
    if (task.type === 'macroTask') timerCount += 1;
    return delegate.scheduleTask(target, task);
  },
});

let db;
let sync;

/**
 * @param {{ on(name: string, listener: () => void): unknown }} emitter
 * @param {string} eventName
 * @param {string} [label]
 */
function recordZones(emitter, eventName, label = eventName) {
  emitter.on(eventName, () => {
    zonesByEvent[label] = [...new Set([...(zonesByEvent[label] ?? []), Zone.current.name])];
  });
}

const commands = {
  /**
   * @param {string} adapter
   * @param {string} url
   */
  async startSync(adapter, url) {
    // The `indexeddb` adapter starts a timer of its own while it opens the database.
    db = new Database('notes', { adapter });
    await db.info();
    appZone.run(() => {
      recordZones(db.changes({ live: true }), 'change', 'db.changes');
      const back_off_function = () => BACKOFF_MS;
      sync = db.sync(url, { live: true, retry: true, back_off_function });
      for (const name of ['active', 'change', 'paused', 'status', 'complete']) {
        recordZones(sync, name);
      }
    });
  },

  /** @param {string} id */
  put: (id) => appZone.run(() => db.put({ _id: id })),

  docCount: async () => (await db.allDocs()).rows.length,

  state: () => sync.fastSync.status.state,

  async cancel() {
    appZone.run(() => sync.cancel());
    await sync;
  },

  /** Returns how many timers were ever started in the app's zone, and where listeners have run. */
  report: () => ({ timerCount, zonesByEvent }),
};

globalThis.runCommand = async (command, argsJson) =>
  JSON.stringify((await commands[command](...JSON.parse(argsJson))) ?? null);
