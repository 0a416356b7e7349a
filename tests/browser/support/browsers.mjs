// Launches the browsers. `BROWSERS=firefox,webkit` selects them; the default is Chromium.

import { after } from 'node:test';
import { launch } from 'puppeteer-core';
import { findBrowser, missingBrowserMessage } from '../../../scripts/lib/browsers.mjs';
import { launchWebKit } from './webkit.mjs';

/** For the launch, and for each call into the browser. */
const TIMEOUT_MS = 60_000;

/** @typedef {{ name: string, adapters: string[], start: () => Promise<import('puppeteer-core').Browser> }} BrowserSpec */

const CHROMIUM_FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--disable-component-update',
  '--no-startup-window',
  // Each new context would otherwise start renderers for its address bar, and a spare one.
  '--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess',
  // A page that is left has to end, because its tab is reused.
  '--disable-features=BackForwardCache',
  // The sandbox does not run as root.
  ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
];

const launchOptions = { timeout: TIMEOUT_MS, protocolTimeout: TIMEOUT_MS };

/** @type {Record<string, BrowserSpec>} */
const kinds = {
  chromium: { name: 'Chromium', adapters: ['indexeddb', 'idb'], start: startChromium },
  firefox: {
    name: 'Firefox',
    adapters: ['indexeddb', 'idb'],
    start: () =>
      launch({ ...launchOptions, browser: 'firefox', executablePath: executableOf('firefox') }),
  },
  webkit: {
    name: 'WebKit',
    adapters: ['indexeddb'],
    start: () => /** @type {any} */ (launchWebKit(executableOf('webkit'))),
  },
};

/** The test files of a process share their browsers. @type {Map<string, BrowserSpec>} */
const sharedKinds = new Map();

/** Launches Chromium with a new profile. The caller closes it. */
export function startChromium() {
  return launch({
    ...launchOptions,
    executablePath: executableOf('chromium'),
    args: CHROMIUM_FLAGS,
    waitForInitialPage: false,
    // No test listens to these events.
    networkEnabled: false,
    issuesEnabled: false,
    // Over a pipe, Chromium also exits if this process is killed.
    pipe: true,
  });
}

/**
 * Defines tests for each selected browser.
 * @param {(kind: BrowserSpec) => void} define
 */
export function inEachBrowser(define) {
  for (const id of (process.env.BROWSERS ?? 'chromium').split(',')) inBrowser(id, define);
}

/**
 * Defines tests for one browser. It is launched on first use, and closed after the last test.
 * @param {string} id
 * @param {(kind: BrowserSpec) => void} define
 */
export function inBrowser(id, define) {
  const kind = kinds[id];
  if (!kind)
    throw new Error(`Unknown browser "${id}". Choose from: ${Object.keys(kinds).join(', ')}`);
  if (!sharedKinds.has(id)) sharedKinds.set(id, launchOnce(kind));
  define(sharedKinds.get(id));
}

/** @param {BrowserSpec} kind @returns {BrowserSpec} */
function launchOnce(kind) {
  /** @type {ReturnType<BrowserSpec['start']> | undefined} */
  let started;
  after(async () => (await started)?.close());
  return { ...kind, start: () => (started ??= kind.start()) };
}

/** Options for a test that uses the `idb` adapter. @param {BrowserSpec} kind */
export function requiresIdb({ name, adapters }) {
  return {
    skip:
      !adapters.includes('idb') &&
      `PouchDB's idb adapter hangs in ${name} for Linux, also without the plugin`,
  };
}

/** @param {import('../../../scripts/lib/browsers.mjs').BrowserId} id */
function executableOf(id) {
  const path = findBrowser(id);
  if (!path) throw new Error(missingBrowserMessage(id));
  return path;
}
