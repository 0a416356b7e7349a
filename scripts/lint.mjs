// Runs all static checks. It continues after a failure, so that one run reports every problem.
//
// Usage: npm run lint
import { join } from 'node:path';
import { build } from './lib/build.mjs';
import { runChecks } from './lib/checks.mjs';
import { installCondaPackage, ToolUnavailableError } from './lib/conda.mjs';
import { printBold, runScript } from './lib/run.mjs';
import { ensureRustLinters } from './lib/setup.mjs';

/** @typedef {import('./lib/checks.mjs').Check} Check */

const ACTIONLINT_VERSION = '1.7.12';

const BIN_DIR = join('node_modules', '.bin');

const WASM_TARGET_ARGS = ['--target', 'wasm32-unknown-unknown'];

const DENY_WARNINGS_ARGS = ['--', '-D', 'warnings'];

const CLIPPY_ENV = { CLIPPY_CONF_DIR: 'src' };

const DENY_DOC_WARNINGS_ENV = { RUSTDOCFLAGS: '-D warnings' };

/** @type {Check[]} */
const CHECKS = [
  ['cargo', ['fmt', '--check']],
  ['cargo', ['fmt', '--check', '--manifest-path', 'scripts/bindgen/Cargo.toml']],
  ['cargo', ['clippy', '--quiet', '--locked', '--all-targets', ...DENY_WARNINGS_ARGS], CLIPPY_ENV],
  // Only the library is checked for WebAssembly, because the tests need a native target.
  [
    'cargo',
    ['clippy', '--quiet', '--locked', '--lib', ...WASM_TARGET_ARGS, ...DENY_WARNINGS_ARGS],
    CLIPPY_ENV,
  ],
  ['cargo', ['doc', '--quiet', '--locked', '--no-deps'], DENY_DOC_WARNINGS_ENV],
  [
    'cargo',
    ['doc', '--quiet', '--locked', '--no-deps', ...WASM_TARGET_ARGS],
    DENY_DOC_WARNINGS_ENV,
  ],
  [join(BIN_DIR, 'prettier'), ['--check', '.']],
  [join(BIN_DIR, 'eslint'), ['.']],
  [
    join(BIN_DIR, 'depcruise'),
    ['--config', 'scripts/layers.config.mjs', '--output-type', 'err-long', 'js'],
  ],
  // This emits the declarations that the tests need, so it must come first.
  [join(BIN_DIR, 'tsc'), ['-p', 'js']],
  [join(BIN_DIR, 'tsc'), ['-p', 'scripts']],
  [join(BIN_DIR, 'tsc'), ['-p', 'tests']],
  ['node', ['scripts/docs.mjs', '--check']],
];

await runScript(async () => {
  // The type checks need the generated files in pkg/ and dist/.
  await build();
  await ensureRustLinters();
  const workflowChecks = await setUpWorkflowChecks();
  await runChecks([...CHECKS, ...workflowChecks]);
});

/**
 * Installs actionlint. If that is not possible, the workflows are skipped, unless `CI` is set.
 *
 * @returns {Promise<Check[]>}
 */
async function setUpWorkflowChecks() {
  try {
    const installDir = await installCondaPackage('actionlint', ACTIONLINT_VERSION);
    return [[join(installDir, 'bin', 'actionlint'), []]];
  } catch (error) {
    if (!(error instanceof ToolUnavailableError) || process.env.CI) throw error;
    printBold(`The GitHub workflows are not checked. ${error.message}`);
    return [];
  }
}
