// Launches the browsers that the tests run in. Select them with `BROWSERS=firefox,webkit`. The
// default is Chromium.

import { after } from 'node:test';
import { launch } from 'puppeteer-core';
import { findBrowser, missingBrowserMessage } from '../../../scripts/lib/browsers.mjs';
import { launchWebKit } from './webkit.mjs';

/**
 * @typedef {object} BrowserSpec
 * @property {string} name - Display name, used in test titles.
 * @property {string[]} adapters - The PouchDB adapters that work in this browser.
 * @property {() => Promise<import('puppeteer-core').Browser>} start - Launches the browser.
 */

/** Time limit for launching a browser, and for each call into it. */
const BROWSER_TIMEOUT_MS = 60_000;

const LAUNCH_OPTIONS = { timeout: BROWSER_TIMEOUT_MS, protocolTimeout: BROWSER_TIMEOUT_MS };

const CHROMIUM_FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--disable-component-update',
  '--no-startup-window',
  // Each new context would otherwise start renderer processes for its address bar, plus a spare.
  '--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess',
  // Tabs are reused between tests, so navigating away must unload the page instead of caching it.
  '--disable-features=BackForwardCache',
  // Chromium's sandbox does not run as root.
  ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
];

/** @type {Record<string, BrowserSpec>} */
const BROWSER_SPECS = {
  chromium: { name: 'Chromium', adapters: ['indexeddb', 'idb'], start: startChromium },
  firefox: { name: 'Firefox', adapters: ['indexeddb', 'idb'], start: startFirefox },
  webkit: { name: 'WebKit', adapters: ['indexeddb'], start: startWebKit },
};

/**
 * The browsers in use, by ID. All tests in a file share one instance of each.
 *
 * @type {Map<string, BrowserSpec>}
 */
const sharedBrowsers = new Map();

/**
 * Launches Chromium. The caller must close it.
 *
 * @param {{ userDataDir?: string }} [options] - The profile to use. The default is a new one.
 */
export function startChromium({ userDataDir } = {}) {
  return launch({
    ...LAUNCH_OPTIONS,
    userDataDir,
    executablePath: requireExecutable('chromium'),
    args: CHROMIUM_FLAGS,
    waitForInitialPage: false,
    // No test listens to network or issue events.
    networkEnabled: false,
    issuesEnabled: false,
    // If connected over a pipe, Chromium also exits when this process is killed.
    pipe: true,
  });
}

function startFirefox() {
  return launch({
    ...LAUNCH_OPTIONS,
    browser: 'firefox',
    executablePath: requireExecutable('firefox'),
  });
}

/** @returns {Promise<import('puppeteer-core').Browser>} */
function startWebKit() {
  // The WebKit driver implements only the part of Puppeteer's API that the tests use.
  return /** @type {any} */ (launchWebKit(requireExecutable('webkit')));
}

/**
 * Defines tests for each browser that `BROWSERS` selects.
 *
 * @param {(browser: BrowserSpec) => void} defineTests
 */
export function inEachBrowser(defineTests) {
  const ids = (process.env.BROWSERS ?? 'chromium').split(',');
  for (const id of ids) inBrowser(id, defineTests);
}

/**
 * Defines tests for one browser. It is launched on first use, and closed after the last test.
 *
 * @param {string} id - `chromium`, `firefox` or `webkit`.
 * @param {(browser: BrowserSpec) => void} defineTests
 */
export function inBrowser(id, defineTests) {
  const spec = BROWSER_SPECS[id];
  if (!spec) {
    const knownIds = Object.keys(BROWSER_SPECS).join(', ');
    throw new Error(`Unknown browser "${id}". Choose from: ${knownIds}`);
  }
  if (!sharedBrowsers.has(id)) sharedBrowsers.set(id, shareInstance(spec));
  defineTests(sharedBrowsers.get(id));
}

/**
 * Returns a copy of `spec` whose `start` launches the browser only once.
 *
 * @param {BrowserSpec} spec
 * @returns {BrowserSpec}
 */
function shareInstance(spec) {
  /** @type {ReturnType<BrowserSpec['start']> | undefined} */
  let instancePromise;
  after(async () => (await instancePromise)?.close());
  return {
    ...spec,
    start() {
      instancePromise ??= spec.start();
      return instancePromise;
    },
  };
}

/**
 * Returns test options that skip the test if PouchDB's `idb` adapter does not work in the browser.
 *
 * @param {BrowserSpec} browser
 */
export function requiresIdb({ name, adapters }) {
  if (adapters.includes('idb')) return { skip: false };
  return { skip: `PouchDB's idb adapter hangs in ${name} for Linux, even without the plugin` };
}

/**
 * Returns options for a server that resets connections instead of responding.
 *
 * If such a connection was used before, libsoup 3.2 sends the request again. Its
 * `run_until_read_done` can then read freed memory, which crashes WebKit's network process.
 *
 * @param {BrowserSpec} browser
 */
export function optionsForResets({ name }) {
  return { keepAlive: name !== 'WebKit' };
}

/**
 * Returns the path of a browser's executable, or throws if the browser is not installed.
 *
 * @param {import('../../../scripts/lib/browsers.mjs').BrowserId} id
 */
function requireExecutable(id) {
  const path = findBrowser(id);
  if (!path) throw new Error(missingBrowserMessage(id));
  return path;
}
