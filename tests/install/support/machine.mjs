// What a new user has: an empty folder, a clone of the repository, and perhaps no Rust.

import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { REPO_DIR, runCommand } from '../../packaging/support/temp-projects.mjs';

const RUST_PROGRAM_PATTERN = /^(cargo|rust)/;

/**
 * Creates a directory that is deleted when the test ends.
 *
 * @param {import('node:test').TestContext} t
 */
export async function createTempDir(t) {
  const dir = await mkdtemp(join(tmpdir(), 'pouchdb-fast-sync-install-'));
  t.after(() => rm(dir, { recursive: true, force: true }));
  return dir;
}

/**
 * Creates a Git repository whose only commit is the working tree, without its ignored files. A real
 * clone would lack the changes that are not committed.
 *
 * @param {import('node:test').TestContext} t
 */
export async function cloneWorkingTree(t) {
  const cloneDir = await createTempDir(t);
  const git = (...args) => runCommand('git', args, cloneDir);
  const author = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com'];
  await git('init');
  await git(`--work-tree=${REPO_DIR}`, 'add', '--all');
  await git(...author, 'commit', '--no-gpg-sign', '--no-verify', '--message=Working tree');
  await git('reset', '--hard');
  return cloneDir;
}

/**
 * Removes Rust from the PATH until the test ends. Rust can share a directory with Node or Git, so
 * the new PATH is one directory with links to all other programs.
 *
 * @param {import('node:test').TestContext} t
 */
export async function hideRust(t) {
  const binDir = await createTempDir(t);
  const originalPath = process.env.PATH;
  /** @type {Map<string, string>} */
  const dirByProgram = new Map();
  for (const dir of originalPath.split(delimiter).filter((dir) => existsSync(dir))) {
    for (const program of await readdir(dir)) dirByProgram.getOrInsert(program, dir);
  }
  for (const [program, dir] of dirByProgram) {
    if (RUST_PROGRAM_PATTERN.test(program)) continue;
    await symlink(join(dir, program), join(binDir, program));
  }
  process.env.PATH = binDir;
  t.after(() => {
    process.env.PATH = originalPath;
  });
}
