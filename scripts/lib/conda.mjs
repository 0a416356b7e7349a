// Installs programs from conda-forge into .tools, with the micromamba on PATH.
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { output, root, run, Told } from './run.mjs';

const TOOLS_DIR = join(root, '.tools');

/** A program cannot be installed on this machine. The message gives the reason. */
export class ToolUnavailableError extends Told {}

/**
 * Installs a package, unless an earlier call has done so.
 *
 * Each attempt gets its own directory, which is linked into place once it is complete. So neither
 * an interrupted nor a concurrent installation is ever used. (Conda environments cannot be moved.)
 * @param {string} name
 * @param {string} version a full version, or a prefix such as `1.3`
 * @returns {Promise<string>} the environment's directory, with programs in `bin`
 * @throws {ToolUnavailableError}
 */
export async function installCondaPackage(name, version) {
  const installed = join(TOOLS_DIR, `${name}-${version}`);
  if (existsSync(installed)) return installed;
  if (output('micromamba', ['--version']) === null) {
    throw new ToolUnavailableError(
      `micromamba is needed to install ${name} ${version}, and is not on PATH (https://mamba.readthedocs.io)`,
    );
  }

  mkdirSync(TOOLS_DIR, { recursive: true });
  const attempt = mkdtempSync(`${installed}-`);
  const prefix = join(attempt, 'env');
  console.log(`Installing ${name} ${version} from conda-forge into .tools`);
  try {
    await run('micromamba', [
      'create',
      '--yes',
      '--root-prefix',
      join(TOOLS_DIR, 'cache'),
      '--prefix',
      prefix,
      '--override-channels',
      '--channel',
      'conda-forge',
      `${name}=${version}`,
    ]);
  } catch (error) {
    rmSync(attempt, { recursive: true, force: true });
    throw new ToolUnavailableError(
      `micromamba could not install ${name} ${version} on ${process.platform}-${process.arch}: ${/** @type {Error} */ (error).message}`,
    );
  }

  const link = join(attempt, 'link');
  symlinkSync(prefix, link);
  renameSync(link, installed);
  return installed;
}
