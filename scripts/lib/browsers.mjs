// Locates the installed browsers for the tests and the benchmark.
import { machine } from 'node:os';
import { join } from 'node:path';
import which from 'which';

/** @typedef {'chromium' | 'firefox' | 'webkit'} BrowserId */

/** For each browser: the Debian packages that provide it, and the commands and paths to try, in order. */
const BROWSERS = {
  chromium: {
    debianPackages: 'chromium',
    listCandidates: () => [
      'chromium',
      'chromium-browser',
      'google-chrome',
      'google-chrome-stable',
      '/Applications/Google Chrome.app/Contents/MacOS/Google Chrome',
      '/Applications/Chromium.app/Contents/MacOS/Chromium',
      ...listWindowsPaths('Google/Chrome/Application/chrome.exe'),
      ...listWindowsPaths('Microsoft/Edge/Application/msedge.exe'),
    ],
  },
  firefox: {
    debianPackages: 'firefox-esr',
    listCandidates: () => [
      'firefox',
      'firefox-esr',
      '/Applications/Firefox.app/Contents/MacOS/firefox',
      ...listWindowsPaths('Mozilla Firefox/firefox.exe'),
    ],
  },
  webkit: {
    debianPackages: 'webkit2gtk-driver xvfb',
    listCandidates() {
      // The tests control WebKitGTK through WebDriver, on a virtual display.
      const requiredCommands = ['WebKitWebDriver', 'Xvfb'];
      if (!requiredCommands.every(findExecutable)) return [];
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
  if (configuredPath) return findExecutable(configuredPath);
  return BROWSERS[browserId].listCandidates().map(findExecutable).find(Boolean);
}

/**
 * Returns a message that explains how to install or configure a browser that was not found.
 *
 * @param {BrowserId} browserId
 */
export function missingBrowserMessage(browserId) {
  const { debianPackages } = BROWSERS[browserId];
  const variable = browserId.toUpperCase();
  if (process.env[variable]) return `${variable}=${process.env[variable]} is not an executable.`;
  const message = `${browserId} was not found. Install it, or set ${variable} to its path.`;
  if (process.platform !== 'linux') return message;
  return `${message} On Debian, run: sudo apt-get install ${debianPackages}`;
}

/** @param {string} command A name to search for in `PATH`, or an absolute path. */
function findExecutable(command) {
  return which.sync(command, { nothrow: true }) ?? undefined;
}

/**
 * Lists the places where Windows may have installed a program. Other systems have none.
 *
 * @param {string} relativePath
 */
function listWindowsPaths(relativePath) {
  return ['ProgramFiles', 'ProgramFiles(x86)', 'LocalAppData']
    .flatMap((variable) => process.env[variable] ?? [])
    .map((directory) => join(directory, relativePath));
}
