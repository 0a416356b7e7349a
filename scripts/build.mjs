// Builds the package into dist/ and prints the bundle sizes.
//
// Usage: npm run build [-- --dev --check]
//   --dev    Skip wasm-opt, for a faster build.
//   --check  Fail if a size exceeds its budget.
import { parseArgs } from 'node:util';
import { build } from './lib/build.mjs';
import { runScript } from './lib/run.mjs';
import { reportSizes } from './lib/sizes.mjs';

await runScript(async () => {
  const { values: options } = parseArgs({
    options: { dev: { type: 'boolean' }, check: { type: 'boolean' } },
  });
  await build(options);
  reportSizes(options);
});
