// Runs all steps of the build. The Rust crate is compiled only if its inputs have changed, so the
// other scripts can afford to build every time they start.
import { join } from 'node:path';
import { bundle } from './bundle.mjs';
import { buildEngine } from './engine.mjs';
import { listFiles } from './files.mjs';
import { assertNoLocalPaths } from './local-paths.mjs';
import { root } from './run.mjs';
import { ensureRust } from './setup.mjs';

/**
 * Installs missing Rust tools, compiles the Rust crate into pkg/, and bundles the package into
 * dist/.
 *
 * @param {object} [options]
 * @param {boolean} [options.dev] Skip wasm-opt, which saves time but gives a larger module.
 * @returns The npm packages whose code is in dist/.
 */
export async function build({ dev = false } = {}) {
  await ensureRust();
  await buildEngine({ dev });
  const bundledPackages = await bundle();
  assertNoLocalPaths(listFiles([join(root, 'dist')]));
  return { bundledPackages };
}
