// Runs several `node:test` files in a single process.
//
// Usage: node scripts/lib/import-test-files.mjs FILE...
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';

// Node runs the top-level `after` hooks as soon as no test is pending, which could happen between
// two imports. To prevent that, this test stays pending until the last file has been imported.
let resolveAllImported = () => {};
const allImported = new Promise((resolve) => {
  resolveAllImported = () => resolve(undefined);
});
test('imports all test files', () => allImported);

for (const file of process.argv.slice(2)) await import(pathToFileURL(file).href);
resolveAllImported();
