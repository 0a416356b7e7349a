// Builds the package and the web demo, then serves the demo together with an embedded database
// server until Ctrl-C. All arguments are passed on to www/serve.mjs.
//
// Usage: npm run www [-- --port N --notes N]
import { build } from './lib/build.mjs';
import { runInForeground, runScript } from './lib/run.mjs';
import { buildWebDemo } from './lib/web-demo.mjs';

await runScript(async () => {
  await build();
  await buildWebDemo();
  return runInForeground(process.execPath, ['www/serve.mjs', ...process.argv.slice(2)]);
});
