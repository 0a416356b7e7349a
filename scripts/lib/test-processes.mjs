// Lets test files share processes. In a process of its own, a file spends about a third of its time
// on loading and optimizing PouchDB, the plugin and the fake server.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { writeFileIfChanged } from './files.mjs';
import { root } from './run.mjs';

/** It does not depend on the machine, so that a file has the same neighbors everywhere. */
const SHARED_PROCESS_COUNT = 4;

const ENTRY_DIR = join('target', 'test-processes');

/** Unit tests need a loader for TypeScript, and may replace globals. */
const UNIT_TEST_DIR = join('tests', 'js', 'mechanisms', 'modules');

const VIRTUAL_TIME_IMPORT_PATTERN = /^import .*\/virtual-time\.mjs';$/m;

/**
 * Distributes the files that use virtual time, except for unit tests, over a few generated files
 * that import them.
 *
 * @param {string[]} files Paths relative to the repository root.
 * @returns {string[]} The generated files, and those that keep their own process.
 */
export function shareProcesses(files) {
  const sharingFiles = files.filter(canShareProcess).sort();
  const entryFiles = Array.from({ length: SHARED_PROCESS_COUNT }, (_, processIndex) => {
    const members = sharingFiles.filter(
      (_, index) => index % SHARED_PROCESS_COUNT === processIndex,
    );
    return writeEntryFile(`shared-${processIndex + 1}.test.mjs`, members);
  });
  return [...entryFiles, ...files.filter((file) => !sharingFiles.includes(file))];
}

/** @param {string} file */
function canShareProcess(file) {
  if (dirname(file) === UNIT_TEST_DIR) return false;
  return VIRTUAL_TIME_IMPORT_PATTERN.test(readFileSync(join(root, file), 'utf8'));
}

/**
 * @param {string} name
 * @param {string[]} files
 * @returns {string} The path of the new file, relative to the repository root.
 */
function writeEntryFile(name, files) {
  const urls = files.map((file) => pathToFileURL(join(root, file)));
  const source = urls.map((url) => `import ${JSON.stringify(url)};\n`).join('');
  const entryFile = join(ENTRY_DIR, name);
  writeFileIfChanged(join(root, entryFile), source);
  return entryFile;
}
