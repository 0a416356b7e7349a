// Which live feeds may keep a connection. Over HTTP/1.1 a browser opens six to a server,
// for all pages of a site together, and a feed that waits for changes keeps one for
// itself: six live databases, and nothing else gets through any more. So some feeds wait,
// and the others look now and then. HTTP/2 and Node have no such limit.
import { originOf } from '../errors.js';
import { inNode } from '../platform/environment.js';

/** Feeds that may wait at once. The rest of the connections is everybody else's. */
const MOST = 3;
/** ms between two looks of one feed; more where many look, so that a server gets three a second at most. */
const LOOK_MS = 4_000;
const APART_MS = 330;

/** Connections that feeds of this page keep. @type {Set<string>} */
const taken = new Set();
/** Feeds that look. @type {Set<any>} */
const looking = new Set();

/**
 * A connection for a feed to wait on.
 * @param {any} feed
 * @param {string} url
 * @returns {Promise<(() => void) | null>} gives it back; nothing where others have them all
 */
export async function claim(feed, url) {
  leave(feed);
  const origin = originOf(url);
  if (inNode || isMultiplexed(origin)) return () => {};
  for (let at = 0; at < MOST; at++) {
    const release = await take(`pouchdb-fast-sync ${at} ${origin}`);
    if (release) return release;
  }
  looking.add(feed);
  return null;
}

/** It looks no more. @param {any} feed */
export function leave(feed) {
  looking.delete(feed);
}

/** ms until the next look. Feeds that began together do not look together. */
export function untilNextLook() {
  return Math.max(LOOK_MS, looking.size * APART_MS) * (0.75 + Math.random() / 4);
}

/**
 * HTTP/2 or later. Of another origin a browser tells it only where the server sends
 * `Timing-Allow-Origin`.
 * @param {string} origin
 */
function isMultiplexed(origin) {
  const entries = globalThis.performance?.getEntriesByType?.('resource') ?? [];
  return entries.some(
    (/** @type {any} */ { name, nextHopProtocol }) =>
      /^h[23]/.test(nextHopProtocol) && name.startsWith(`${origin}/`),
  );
}

/**
 * A lock that all pages of the site share, where the browser has them.
 * @param {string} name
 * @returns {Promise<(() => void) | null>}
 */
async function take(name) {
  if (taken.has(name)) return null;
  taken.add(name);
  let end = () => {};
  const kept = new Promise((resolve) => {
    end = () => resolve(undefined);
  });
  const isOurs = await new Promise((resolve) => {
    const hold = (/** @type {any} */ lock) => {
      resolve(Boolean(lock));
      return lock && kept;
    };
    // Pages without an origin of their own are refused it.
    const asked = globalThis.navigator?.locks?.request(name, { ifAvailable: true }, hold);
    if (asked) asked.catch(() => resolve(true));
    else resolve(true);
  });
  const release = () => {
    taken.delete(name);
    end();
  };
  if (isOurs) return release;
  release();
  return null;
}
