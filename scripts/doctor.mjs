// Builds the package and runs pouchdb-doctor, passing on all arguments.
//
// Usage: npm run doctor -- URL
import { build } from './lib/build.mjs';
import { runInForeground, runScript } from './lib/run.mjs';

await runScript(async () => {
  await build();
  return runInForeground(process.execPath, ['tools/doctor/bin.js', ...process.argv.slice(2)]);
});
