// Installs programs from conda-forge into .tools/. Requires micromamba on the PATH.
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import which from 'which';
import { CliError, root, runLogged } from './run.mjs';

const TOOLS_DIR = join(root, '.tools');

/** Thrown if a program cannot be installed on this machine. The message gives the reason. */
export class ToolUnavailableError extends CliError {}

/**
 * Installs a package into a separate conda environment, unless it is already installed.
 *
 * Each attempt installs into a new directory, which is symlinked into place when it is complete, so
 * callers never see a partial installation. A symlink is needed because conda environments cannot
 * be moved.
 *
 * @param {string} name
 * @param {string} version A full version, or a prefix such as `1.3`.
 * @returns {Promise<string>} The environment's directory. Executables are in its `bin` directory.
 * @throws {ToolUnavailableError} On Windows, if micromamba is missing, or if the installation fails.
 */
export async function installCondaPackage(name, version) {
  // There, symlinks need a privilege, environments have another layout, and servers lack `sh`.
  if (process.platform === 'win32') {
    throw new ToolUnavailableError(`The scripts cannot install ${name} on Windows`);
  }
  const installPath = join(TOOLS_DIR, `${name}-${version}`);
  if (existsSync(installPath)) return installPath;
  if (!which.sync('micromamba', { nothrow: true })) {
    throw new ToolUnavailableError(
      `Installing ${name} ${version} requires micromamba on the PATH (https://mamba.readthedocs.io)`,
    );
  }

  mkdirSync(TOOLS_DIR, { recursive: true });
  const attemptDir = mkdtempSync(`${installPath}-`);
  const environmentDir = join(attemptDir, 'env');
  console.log(`Installing ${name} ${version} from conda-forge into .tools`);
  try {
    await runLogged('micromamba', [
      'create',
      '--yes',
      '--root-prefix',
      join(TOOLS_DIR, 'cache'),
      '--prefix',
      environmentDir,
      '--override-channels',
      '--channel',
      'conda-forge',
      `${name}=${version}`,
    ]);
  } catch (error) {
    rmSync(attemptDir, { recursive: true, force: true });
    const platform = `${process.platform}-${process.arch}`;
    const { message } = /** @type {Error} */ (error);
    throw new ToolUnavailableError(
      `micromamba could not install ${name} ${version} on ${platform}: ${message}`,
    );
  }

  // Unlike creating the link directly, renaming it succeeds even if a concurrent call came first.
  const tempLinkPath = join(attemptDir, 'link');
  symlinkSync(environmentDir, tempLinkPath);
  renameSync(tempLinkPath, installPath);
  return installPath;
}
