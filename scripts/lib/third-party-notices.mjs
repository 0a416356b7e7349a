// Collects the licenses of the npm packages that are bundled into dist/. The bundles are minified
// and have no comments, but these licenses require their text to accompany every copy.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CliError, root } from './run.mjs';

/** Matches the directory of the innermost npm package in a path. */
const PACKAGE_DIR_PATTERN = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;

const LICENSE_FILE_PATTERN = /^licen[cs]e/i;

const HEADING = 'Licenses of the npm packages that are bundled into pouchdb-fast-sync';

const SEPARATOR = `\n\n${'-'.repeat(80)}\n\n`;

/**
 * Creates the text of THIRD_PARTY_NOTICES.txt.
 *
 * @param {import('esbuild').Metafile} metafile Describes a build that includes all of js/.
 * @throws {CliError} If a bundled package has no license file.
 */
export function createThirdPartyNotices(metafile) {
  const packageDirs = new Set(
    Object.keys(metafile.inputs).flatMap((path) => PACKAGE_DIR_PATTERN.exec(path) ?? []),
  );
  const notices = [...packageDirs].sort().map((dir) => createNotice(join(root, dir)));
  return `${[HEADING, ...notices].join(SEPARATOR)}\n`;
}

/** @param {string} packageDir */
function createNotice(packageDir) {
  const { name, version } = JSON.parse(readFileSync(join(packageDir, 'package.json'), 'utf8'));
  const licenseFile = readdirSync(packageDir).find((file) => LICENSE_FILE_PATTERN.test(file));
  if (!licenseFile) throw new CliError(`The bundled package ${name} has no license file.`);
  const licenseText = readFileSync(join(packageDir, licenseFile), 'utf8').trim();
  return `${name} ${version}\n\n${licenseText}`;
}
