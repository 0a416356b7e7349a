// Builds the package and runs the chaos test, passing on all arguments.
//
// Usage: npm run chaos [-- --from FIRST_SEED --to LAST_SEED]
import { build } from './lib/build.mjs';
import { runInForeground, runScript } from './lib/run.mjs';

await runScript(async () => {
  await build();
  return runInForeground(process.execPath, [
    'tests/support/chaos/cli.mjs',
    ...process.argv.slice(2),
  ]);
});
