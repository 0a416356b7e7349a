// npm run chaos -- --from N --to M: builds, and runs the chaos test with these seeds.
import { build } from './lib/build.mjs';
import { exitCode, script } from './lib/run.mjs';

await script(async () => {
  await build();
  return exitCode(process.execPath, ['tests/support/chaos/cli.mjs', ...process.argv.slice(2)]);
});
