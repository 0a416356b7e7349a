// Runs all static checks. It continues after a failure, so that one run reports every problem.
//
// Usage: npm run lint
import { basename, join } from 'node:path';
import { build } from './lib/build.mjs';
import { CliError, printBold, runInForeground, runScript } from './lib/run.mjs';
import { ensureRustLinters } from './lib/setup.mjs';

const BIN_DIR = join('node_modules', '.bin');

const WASM_TARGET_ARGS = ['--target', 'wasm32-unknown-unknown'];

const DENY_WARNINGS_ARGS = ['--', '-D', 'warnings'];

const DENY_DOC_WARNINGS_ENV = { RUSTDOCFLAGS: '-D warnings' };

/** @type {[command: string, args: string[], env?: Record<string, string>][]} */
const CHECKS = [
  ['cargo', ['fmt', '--check']],
  ['cargo', ['fmt', '--check', '--manifest-path', 'scripts/bindgen/Cargo.toml']],
  ['cargo', ['clippy', '--quiet', '--locked', '--all-targets', ...DENY_WARNINGS_ARGS]],
  // Only the library is checked for WebAssembly, because the tests need a native target.
  ['cargo', ['clippy', '--quiet', '--locked', '--lib', ...WASM_TARGET_ARGS, ...DENY_WARNINGS_ARGS]],
  ['cargo', ['doc', '--quiet', '--locked', '--no-deps'], DENY_DOC_WARNINGS_ENV],
  [
    'cargo',
    ['doc', '--quiet', '--locked', '--no-deps', ...WASM_TARGET_ARGS],
    DENY_DOC_WARNINGS_ENV,
  ],
  [join(BIN_DIR, 'prettier'), ['--check', '.']],
  [join(BIN_DIR, 'eslint'), ['.']],
  [join(BIN_DIR, 'depcruise'), ['js']],
  // This emits the declarations that tsconfig.tests.json needs, so it must come first.
  [join(BIN_DIR, 'tsc'), ['-p', 'tsconfig.json']],
  [join(BIN_DIR, 'tsc'), ['-p', 'tsconfig.scripts.json']],
  [join(BIN_DIR, 'tsc'), ['-p', 'tsconfig.tests.json']],
  ['node', ['scripts/docs.mjs', '--check']],
  ['node', ['scripts/api-report.mjs', '--check']],
];

await runScript(async () => {
  // The type checks need the generated files in pkg/ and dist/.
  await build();
  await ensureRustLinters();

  const failedChecks = [];
  for (const [command, args, env] of CHECKS) {
    const commandLine = [basename(command), ...args].join(' ');
    printBold(`\n== ${commandLine}`);
    const exitCode = await runInForeground(command, args, env);
    if (exitCode !== 0) failedChecks.push(commandLine);
  }
  if (failedChecks.length > 0) {
    throw new CliError(`These checks failed:\n  ${failedChecks.join('\n  ')}`);
  }
  printBold('\nAll checks passed.');
});
