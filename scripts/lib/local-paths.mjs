// Keeps the absolute paths of the build machine out of the published files. By default, rustc
// embeds the path of every source file that can panic.
import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, relative, sep } from 'node:path';
import { captureOutput, CliError, root } from './run.mjs';

/** Separates the flags in `CARGO_ENCODED_RUSTFLAGS`. */
const RUSTFLAGS_SEPARATOR = '\u001f';

/** Minimum length of a path to search for. Shorter ones, such as `/`, match unrelated text. */
const MIN_SEARCHED_PATH_LENGTH = 5;

/**
 * Creates the environment variables that make rustc strip local directories from source paths, so
 * that the output does not depend on where the repository, Rust and the crates are located.
 *
 * @returns {Record<string, string>} Variables for `cargo build`.
 * @throws {CliError} If `cargo metadata` fails.
 */
export function createPathRemapEnv() {
  const metadataJson = captureOutput('cargo', [
    'metadata',
    '--format-version',
    '1',
    '--filter-platform',
    'wasm32-unknown-unknown',
  ]);
  if (metadataJson === null) {
    throw new CliError(
      '`cargo metadata` failed. Check that Cargo.lock matches Cargo.toml and that the registry is reachable.',
    );
  }
  /** @type {{ packages: { manifest_path: string }[] }} */
  const { packages } = JSON.parse(metadataJson);
  const crateParentDirs = new Set(packages.map((crate) => dirname(dirname(crate.manifest_path))));
  // If several prefixes match a path, rustc applies the last one.
  const prefixes = [findRustSysroot(), ...crateParentDirs, root].filter((path) => path !== '');
  const flags = prefixes.map((path) => `--remap-path-prefix=${path}=`);
  // Plain `RUSTFLAGS` is split at spaces, which would break paths that contain one.
  return { CARGO_ENCODED_RUSTFLAGS: flags.join(RUSTFLAGS_SEPARATOR) };
}

/**
 * Checks that no file contains the path of the Rust sysroot, the home directory or the repository.
 *
 * @param {string[]} files
 * @throws {CliError} If a file contains one of these paths.
 */
export function assertNoLocalPaths(files) {
  const localPaths = [findRustSysroot(), homedir(), root]
    .filter((path) => path.length >= MIN_SEARCHED_PATH_LENGTH)
    .map((path) => path + sep);
  for (const file of files) {
    const content = readFileSync(file);
    const leakedPath = localPaths.find((path) => content.includes(path));
    if (leakedPath) {
      throw new CliError(`${relative(root, file)} contains a local path: ${leakedPath}`);
    }
  }
}

/** Returns the directory of the Rust toolchain, or an empty string if rustc cannot be run. */
function findRustSysroot() {
  return captureOutput('rustc', ['--print', 'sysroot']) ?? '';
}
