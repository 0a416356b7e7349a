// What a replication that waits cannot see by itself: the network came back, somebody
// looks at the page again, the machine slept. A rest after failures may have grown to
// minutes by then, and connections may be gone without a word. Node tells none of this.
import { inNode } from './environment.js';

/** ms between two looks at the clock. */
const TICK = 30_000;
/** Browsers hold timers of hidden pages back, for a minute at most. A later one means that everything stood still. */
const SLEPT = 100_000;

/** @typedef {(isNewNetwork: boolean) => void} Listener `isNewNetwork`: connections of before are gone */

/** @type {Set<Listener>} */
const listeners = new Set();
/** @type {any} */
let clock;
let last = 0;

/**
 * Told when it is worth looking at once.
 * @param {Listener} listener
 * @returns {() => void} ends it
 */
export function watchWorld(listener) {
  if (inNode || !globalThis.addEventListener) return () => {};
  if (listeners.size === 0) begin();
  listeners.add(listener);
  return () => {
    if (listeners.delete(listener) && listeners.size === 0) end();
  };
}

/** @param {boolean} isNewNetwork */
function tell(isNewNetwork) {
  for (const listener of [...listeners]) listener(isNewNetwork);
}

const online = () => tell(true);
const offline = () => tell(false);
const visible = () => {
  if (!globalThis.document.hidden) tell(false);
};

function begin() {
  globalThis.addEventListener('online', online);
  globalThis.addEventListener('offline', offline);
  globalThis.document?.addEventListener('visibilitychange', visible);
  last = Date.now();
  clock = setInterval(() => {
    const before = last;
    last = Date.now();
    if (last - before > SLEPT) tell(true);
  }, TICK);
}

function end() {
  globalThis.removeEventListener('online', online);
  globalThis.removeEventListener('offline', offline);
  globalThis.document?.removeEventListener('visibilitychange', visible);
  clearInterval(clock);
}
