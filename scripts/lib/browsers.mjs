// Finds the installed browsers.
import { existsSync } from 'node:fs';
import { machine } from 'node:os';
import { delimiter, join } from 'node:path';

/** @typedef {'chromium' | 'firefox' | 'webkit'} BrowserId */

const BROWSERS = {
  chromium: {
    debianPackages: 'chromium',
    candidates: () => [
      ...onPath(['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable']),
      '/Applications/Google Chrome.app/Contents/MacOS/Google Chrome',
    ],
  },
  firefox: {
    debianPackages: 'firefox-esr',
    candidates: () => onPath(['firefox', 'firefox-esr']),
  },
  webkit: {
    debianPackages: 'webkit2gtk-driver xvfb',
    candidates() {
      const hasDriver = ['WebKitWebDriver', 'Xvfb'].every((name) => onPath([name]).length > 0);
      return hasDriver
        ? ['4.1', '6.0'].map(
            (version) => `/usr/lib/${machine()}-linux-gnu/webkit2gtk-${version}/MiniBrowser`,
          )
        : [];
    },
  },
};

/**
 * The variables `CHROMIUM`, `FIREFOX` and `WEBKIT` override the search.
 * @param {BrowserId} id
 * @returns {string | undefined} the path of the executable
 */
export function findBrowser(id) {
  return (
    process.env[id.toUpperCase()] || BROWSERS[id].candidates().find((path) => existsSync(path))
  );
}

/** @param {BrowserId} id */
export function missingBrowserMessage(id) {
  return `${id} was not found. Set ${id.toUpperCase()} to its path, or on Debian: sudo apt-get install ${BROWSERS[id].debianPackages}`;
}

/** @param {string[]} names */
function onPath(names) {
  const folders = (process.env.PATH ?? '').split(delimiter);
  return names
    .flatMap((name) => folders.map((folder) => join(folder, name)))
    .filter((path) => existsSync(path));
}
