// Builds the package and runs the terminal demo, passing on all arguments.
//
// Usage: npm start [-- URL]
import { build } from './lib/build.mjs';
import { runInForeground, runScript } from './lib/run.mjs';

await runScript(async () => {
  await build();
  return runInForeground(process.execPath, ['tools/demo/start.mjs', ...process.argv.slice(2)]);
});
