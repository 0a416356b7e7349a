// Locates the installed browsers for the tests and the benchmark.
import { existsSync } from 'node:fs';
import { machine } from 'node:os';
import { delimiter, join } from 'node:path';

/** @typedef {'chromium' | 'firefox' | 'webkit'} BrowserId */

/** For each browser: the Debian packages that provide it, and the paths to try, in order. */
const BROWSERS = {
  chromium: {
    debianPackages: 'chromium',
    listCandidates: () => [
      ...findOnPath(['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable']),
      '/Applications/Google Chrome.app/Contents/MacOS/Google Chrome',
    ],
  },
  firefox: {
    debianPackages: 'firefox-esr',
    listCandidates: () => findOnPath(['firefox', 'firefox-esr']),
  },
  webkit: {
    debianPackages: 'webkit2gtk-driver xvfb',
    listCandidates() {
      // The tests control WebKitGTK through WebDriver, on a virtual display.
      const requiredCommands = ['WebKitWebDriver', 'Xvfb'];
      if (requiredCommands.some((command) => findOnPath([command]).length === 0)) return [];
      return ['4.1', '6.0'].map(
        (version) => `/usr/lib/${machine()}-linux-gnu/webkit2gtk-${version}/MiniBrowser`,
      );
    },
  },
};

/**
 * Finds a browser's executable. The environment variables `CHROMIUM`, `FIREFOX` and `WEBKIT`
 * override the search.
 *
 * @param {BrowserId} browserId
 * @returns {string | undefined} The path, or `undefined` if the browser is not installed.
 */
export function findBrowser(browserId) {
  const configuredPath = process.env[browserId.toUpperCase()];
  if (configuredPath) return configuredPath;
  return BROWSERS[browserId].listCandidates().find((path) => existsSync(path));
}

/**
 * Returns a message that explains how to install or configure a browser that was not found.
 *
 * @param {BrowserId} browserId
 */
export function missingBrowserMessage(browserId) {
  return (
    `${browserId} was not found. Set ${browserId.toUpperCase()} to its path or, on Debian, run: ` +
    `sudo apt-get install ${BROWSERS[browserId].debianPackages}`
  );
}

/**
 * Searches the directories in `PATH` for commands.
 *
 * @param {string[]} commands
 * @returns {string[]} The paths of all matches, in the order of `commands`.
 */
function findOnPath(commands) {
  const directories = (process.env.PATH ?? '').split(delimiter);
  return commands
    .flatMap((command) => directories.map((directory) => join(directory, command)))
    .filter((path) => existsSync(path));
}
