// Checks the version of Node, and runs `npm ci` unless node_modules matches package-lock.json.
//
// The commands in package.json run this script first, so that all others can import npm packages
// in a fresh clone. It must not import any itself.
//
// Usage: node scripts/install.mjs [--if-missing]
//   --if-missing  Leave an existing node_modules alone. `prepare` needs this, because it can run in
//                 the middle of `npm install`, before npm has recorded what it has installed.
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { isOlderVersion } from './lib/versions.mjs';

const MIN_NODE_VERSION = '26';

const ROOT_URL = new URL('..', import.meta.url);

/**
 * The packages' install scripts would download or compile binaries that are not needed, and this
 * package's own would run this script again. `NODE_ENV=production` would omit the build tools.
 */
const INSTALL_COMMAND =
  'npm ci --ignore-scripts --include=dev --no-audit --no-fund --loglevel=error';

const { values: options } = parseArgs({ options: { 'if-missing': { type: 'boolean' } } });

if (isOlderVersion(process.versions.node, MIN_NODE_VERSION)) {
  console.error(
    `Node ${MIN_NODE_VERSION} or later is required (found ${process.versions.node}). See https://nodejs.org`,
  );
  process.exitCode = 1;
} else if (needsInstall()) {
  console.log('Installing npm packages into node_modules');
  // On Windows, npm is a batch file, which only a shell can run.
  const { status } = spawnSync(INSTALL_COMMAND, { cwd: ROOT_URL, shell: true, stdio: 'inherit' });
  process.exitCode = status ?? 1;
}

function needsInstall() {
  if (options['if-missing']) return !existsSync(new URL('node_modules', ROOT_URL));
  return !areNpmPackagesUpToDate();
}

/**
 * Compares the installed package versions with package-lock.json. Modification times would be
 * unreliable, because a Git checkout resets them.
 */
function areNpmPackagesUpToDate() {
  const installedLockfile = new URL('node_modules/.package-lock.json', ROOT_URL);
  if (!existsSync(installedLockfile)) return false;
  const expectedPackages = readLockfilePackages(new URL('package-lock.json', ROOT_URL));
  const installedPackages = readLockfilePackages(installedLockfile);
  // The empty path is this package itself. Optional packages may be meant for other platforms.
  return Object.entries(expectedPackages)
    .filter(([path, { optional }]) => path !== '' && !optional)
    .every(([path, { version }]) => installedPackages[path]?.version === version);
}

/**
 * @param {URL} lockfile
 * @returns {Record<string, { version?: string, optional?: boolean }>} Packages by install path.
 */
function readLockfilePackages(lockfile) {
  return JSON.parse(readFileSync(lockfile, 'utf8')).packages;
}
