// Checks for the Rust tools that the build and the tests need. What rustup provides is installed if
// it is missing. For a system package, the error message explains how to install it.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { captureOutput, CliError, printBold, root, runLogged } from './run.mjs';
import { isOlderVersion } from './versions.mjs';

const WASM_TARGET = 'wasm32-unknown-unknown';
const RUST_LINTERS = [
  { command: 'cargo-fmt', component: 'rustfmt' },
  { command: 'cargo-clippy', component: 'clippy' },
];

/**
 * Installs the Rust toolchain and the WebAssembly target if they are missing.
 *
 * @throws {CliError} If Rust is too old, there is no C linker, or something cannot be installed.
 */
export async function ensureRust() {
  if (!isInstalled('cargo')) await installRustToolchain();
  checkRustVersion();
  checkLinker();
  await ensureWasmTarget();
}

function checkLinker() {
  // Visual Studio's linker is not on the PATH. rustc finds it, or explains how to install it.
  if (process.platform === 'win32' || isInstalled('cc')) return;
  const advice =
    process.platform === 'darwin'
      ? 'Run: xcode-select --install'
      : 'On Debian or Ubuntu, run: sudo apt-get install gcc libc6-dev';
  throw new CliError(`Cargo needs a C linker (cc). ${advice}`);
}

async function installRustToolchain() {
  if (!isInstalled('rustup')) {
    throw new CliError(
      `Rust is not installed. Building pouchdb-fast-sync needs Rust ${readMinRustVersion()} or later. Install rustup from https://rustup.rs or with your package manager, then try again.`,
    );
  }
  // Respect the user's choice to turn off automatic toolchain installation in rustup.
  if (process.env.RUSTUP_AUTO_INSTALL === '0') {
    throw new CliError(
      'The stable Rust toolchain is not installed. Run `rustup toolchain install stable`.',
    );
  }
  printBold('Installing the stable Rust toolchain with rustup');
  await runLogged('rustup', ['toolchain', 'install', 'stable', '--profile', 'minimal']);
}

/** Returns `rust-version` from Cargo.toml. */
function readMinRustVersion() {
  const manifest = readFileSync(join(root, 'Cargo.toml'), 'utf8');
  return /^rust-version = "(.+)"/m.exec(manifest)?.[1] ?? '0';
}

function checkRustVersion() {
  const minVersion = readMinRustVersion();
  const versionOutput = captureOutput('rustc', ['--version']) ?? '';
  const version = /\d+\.\d+\.\d+/.exec(versionOutput)?.[0] ?? '0';
  if (isOlderVersion(version, minVersion)) {
    throw new CliError(
      `Rust ${minVersion} or later is required (found ${version}). Run \`rustup update stable\`.`,
    );
  }
}

async function ensureWasmTarget() {
  const libDir = captureOutput('rustc', ['--print', 'target-libdir', '--target', WASM_TARGET]);
  if (libDir && existsSync(libDir)) return;
  await addWithRustup('target', WASM_TARGET);
}

/**
 * Installs rustfmt and clippy if they are missing, as they are in rustup's minimal profile.
 *
 * @throws {CliError} If they cannot be installed.
 */
export async function ensureRustLinters() {
  for (const { command, component } of RUST_LINTERS) {
    if (!isInstalled(command)) await addWithRustup('component', component);
  }
}

/**
 * @param {'target' | 'component'} kind
 * @param {string} name
 */
async function addWithRustup(kind, name) {
  if (!isInstalled('rustup')) {
    throw new CliError(
      `The Rust ${kind} ${name} is not installed. Install it with your package manager, or install rustup from https://rustup.rs and try again.`,
    );
  }
  printBold(`Installing the Rust ${kind} ${name} with rustup`);
  await runLogged('rustup', [kind, 'add', name]);
}

/**
 * Runs the command, because rustup and macOS put placeholders for missing tools on the PATH.
 *
 * @param {string} command
 */
function isInstalled(command) {
  return captureOutput(command, ['--version']) !== null;
}
