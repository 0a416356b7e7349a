// Prepares the process of a test file. scripts/test.mjs passes this module to `node --import`.

const [, mainFile = ''] = process.argv;

// The workers and child processes of a test inherit `--import`, and may exit as they like.
if (mainFile.endsWith('.test.mjs')) {
  failOnEarlyExit();
  await import('./name-pending-waits.mjs');
}

/** `node --test` passes a file that calls `process.exit(0)` before all of its tests have run. */
function failOnEarlyExit() {
  const fail = () => {
    console.error(`${mainFile} exited before its tests had finished.`);
    process.exitCode ||= 1;
  };
  process.once('exit', fail);
  process.once('beforeExit', () => process.off('exit', fail));
}
