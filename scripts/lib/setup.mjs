// Checks for the tools that the build and the tests need. What rustup or npm provides is installed
// if it is missing. For a system package, the error message explains how to install it.
//
// This module installs the npm packages, so it must not import any.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { captureOutput, CliError, printBold, root, runLogged } from './run.mjs';

const MIN_NODE_VERSION = '20.11';
const WASM_TARGET = 'wasm32-unknown-unknown';
const RUST_LINTERS = [
  { command: 'cargo-fmt', component: 'rustfmt' },
  { command: 'cargo-clippy', component: 'clippy' },
];

/**
 * Checks the Node version, and installs Rust and the npm packages if they are missing.
 *
 * @throws {CliError} If a tool is too old or cannot be installed.
 */
export async function ensureBuildTools() {
  checkNodeVersion();
  await ensureRust();
  await ensureNpmPackages();
}

/**
 * Checks that the scripts support the running version of Node.
 *
 * @throws {CliError} If Node is too old.
 */
export function checkNodeVersion() {
  const version = process.versions.node;
  if (isOlderVersion(version, MIN_NODE_VERSION)) {
    throw new CliError(
      `Node ${MIN_NODE_VERSION} or later is required (found ${version}). See https://nodejs.org`,
    );
  }
}

/** Runs `npm ci`, unless node_modules already matches package-lock.json. */
async function ensureNpmPackages() {
  if (areNpmPackagesUpToDate()) return;
  printBold('Installing npm packages into node_modules');
  // The packages' install scripts would download or compile binaries that are not needed.
  await runLogged('npm', ['ci', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']);
}

/**
 * Compares the installed package versions with package-lock.json. Modification times would be
 * unreliable, because a Git checkout resets them.
 */
function areNpmPackagesUpToDate() {
  const installedLockfile = join(root, 'node_modules', '.package-lock.json');
  if (!existsSync(installedLockfile)) return false;
  const expectedPackages = readLockfilePackages(join(root, 'package-lock.json'));
  const installedPackages = readLockfilePackages(installedLockfile);
  // The empty path is this package itself. Optional packages may be meant for other platforms.
  return Object.entries(expectedPackages)
    .filter(([path, { optional }]) => path !== '' && !optional)
    .every(([path, { version }]) => installedPackages[path]?.version === version);
}

/**
 * @param {string} lockfile
 * @returns {Record<string, { version?: string, optional?: boolean }>} Packages by install path.
 */
function readLockfilePackages(lockfile) {
  return JSON.parse(readFileSync(lockfile, 'utf8')).packages;
}

/**
 * Installs the Rust toolchain and the WebAssembly target if they are missing.
 *
 * @throws {CliError} If Rust is too old, there is no C linker, or something cannot be installed.
 */
export async function ensureRust() {
  if (!isInstalled('cargo')) await installRustToolchain();
  checkRustVersion();
  if (!isInstalled('cc')) {
    throw new CliError(
      'Cargo needs a C linker (cc). On Debian or Ubuntu, run: sudo apt-get install gcc libc6-dev',
    );
  }
  await ensureWasmTarget();
}

async function installRustToolchain() {
  if (!isInstalled('rustup')) {
    throw new CliError(
      'Rust is not installed. Install rustup from https://rustup.rs or with your package manager, then try again.',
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

/** Checks the installed Rust version against `rust-version` in Cargo.toml. */
function checkRustVersion() {
  const manifest = readFileSync(join(root, 'Cargo.toml'), 'utf8');
  const minVersion = /^rust-version = "(.+)"/m.exec(manifest)?.[1] ?? '0';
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

/** @param {string} command */
function isInstalled(command) {
  return captureOutput(command, ['--version']) !== null;
}

/**
 * Compares two versions by their major and minor numbers. Patch numbers are ignored.
 *
 * @param {string} version
 * @param {string} minVersion
 */
function isOlderVersion(version, minVersion) {
  const [major, minor = 0] = version.split('.').map(Number);
  const [minMajor, minMinor = 0] = minVersion.split('.').map(Number);
  return major === minMajor ? minor < minMinor : major < minMajor;
}
