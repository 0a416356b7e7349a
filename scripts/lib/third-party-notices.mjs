// Collects the licenses of the third-party code in dist/: npm packages, Rust crates and the Rust
// standard library. The bundles have no comments, but these licenses require their text to
// accompany every copy.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CliError, root } from './run.mjs';

/**
 * @typedef {object} BundledPackage
 * @property {string} name
 * @property {string} version
 * @property {string} dir An absolute path in node_modules.
 */

const NOTICES_DIR = join(root, 'scripts', 'notices');

/** Matches the directory of the innermost npm package in a path. */
const PACKAGE_DIR_PATTERN = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;

const LICENSE_FILE_PATTERN = /^licen[cs]e/i;

const HEADING = `Licenses of the third-party code in pouchdb-fast-sync

The npm packages are bundled into the scripts. The Rust crates are compiled into
the WebAssembly engine, or generate code for it. For a crate that is published
without a license file, the standard text of its license is shown.`;

const SEPARATOR = `\n\n${'-'.repeat(80)}\n\n`;

/**
 * Lists the npm packages whose code is in a bundle.
 *
 * @param {import('esbuild').Metafile} metafile Describes a build that includes all of js/.
 * @returns {BundledPackage[]}
 */
export function listBundledPackages(metafile) {
  const paths = Object.keys(metafile.inputs);
  const relativeDirs = new Set(paths.flatMap((path) => PACKAGE_DIR_PATTERN.exec(path) ?? []));
  return [...relativeDirs].sort().map((relativeDir) => {
    const dir = join(root, relativeDir);
    const { name, version } = JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8'));
    return { name, version, dir };
  });
}

/**
 * Creates the text of THIRD_PARTY_NOTICES.txt.
 *
 * @param {BundledPackage[]} bundledPackages
 * @throws {CliError} If a bundled package has no license file.
 */
export function createThirdPartyNotices(bundledPackages) {
  const standardLibraryNotice = readText(join(NOTICES_DIR, 'rust-std.txt'));
  const notices = [HEADING, ...bundledPackages.map(createNotice), standardLibraryNotice];
  // `npm run notices` generates this file, with a separator before each license.
  const crateNotices = readText(join(NOTICES_DIR, 'crates.txt'));
  return `${notices.join(SEPARATOR)}\n\n${crateNotices}\n`;
}

/** @param {BundledPackage} bundledPackage */
function createNotice({ name, version, dir }) {
  const licenseFile = readdirSync(dir).find((file) => LICENSE_FILE_PATTERN.test(file));
  if (!licenseFile) throw new CliError(`The bundled package ${name} has no license file.`);
  return `${name} ${version}\n\n${readText(join(dir, licenseFile))}`;
}

/** @param {string} path */
function readText(path) {
  return readFileSync(path, 'utf8').replaceAll('\r\n', '\n').trim();
}
