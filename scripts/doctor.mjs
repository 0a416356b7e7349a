// npm run doctor -- URL: sets up, builds, and runs pouchdb-doctor, whose arguments these are.
import { build } from './lib/build.mjs';
import { exitCode, script } from './lib/run.mjs';

await script(async () => {
  await build();
  return exitCode(process.execPath, ['tools/doctor/bin.js', ...process.argv.slice(2)]);
});
