// Builds the package and runs the benchmark, passing on all arguments.
//
// Usage: npm run bench [-- OPTIONS]
import { build } from './lib/build.mjs';
import { runInForeground, runScript } from './lib/run.mjs';

await runScript(async () => {
  await build();
  return runInForeground(process.execPath, ['tools/bench/index.mjs', ...process.argv.slice(2)]);
});
