// Installs releases of Node that conda-forge lacks, from npm into .tools/.

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ToolUnavailableError } from '../../../scripts/lib/conda.mjs';
import { root, runLogged } from '../../../scripts/lib/run.mjs';

/**
 * @param {string} version - A full version.
 * @returns {Promise<string>} The path of the executable.
 * @throws {ToolUnavailableError} On other systems than Linux.
 */
export async function installNodeRelease(version) {
  if (process.platform !== 'linux') {
    throw new ToolUnavailableError(`The tests can only install Node ${version} on Linux`);
  }
  const name = `node-linux-${process.arch}`;
  const prefix = join(root, '.tools', `${name}-${version}`);
  const executable = join(prefix, 'node_modules', name, 'bin', 'node');
  if (!existsSync(executable)) {
    const options = ['--prefix', prefix, '--no-save', '--ignore-scripts'];
    await runLogged('npm', ['install', ...options, `${name}@${version}`]);
  }
  return executable;
}
