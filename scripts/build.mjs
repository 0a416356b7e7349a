// Builds the package into dist/ and prints the bundle size.
//
// Usage: npm run build [-- --dev --check]
//   --dev    Skip wasm-opt, for a faster build.
//   --check  Fail if the size exceeds its budget.
import { parseArgs } from 'node:util';
import { build } from './lib/build.mjs';
import { runScript } from './lib/run.mjs';
import { reportSize } from './lib/sizes.mjs';

await runScript(async () => {
  const { values: options } = parseArgs({
    options: { dev: { type: 'boolean' }, check: { type: 'boolean' } },
  });
  await build(options);
  reportSize(options);
});
