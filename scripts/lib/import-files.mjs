// Runs the test files that are given as arguments in one process.
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';

// Node runs the top-level `after` hooks as soon as no test is pending, so one waits for the last import.
let onLoaded = () => {};
const loaded = new Promise((resolve) => {
  onLoaded = () => resolve(undefined);
});
test('the test files load', () => loaded);

for (const file of process.argv.slice(2)) await import(pathToFileURL(file).href);
onLoaded();
