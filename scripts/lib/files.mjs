// File system helpers for the build: atomic writes, recursive listing and content hashes.
//
// The `any` casts are needed because PouchDB's type declarations define a global `Buffer` that
// conflicts with Node's definition in programs that load both.
import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';

/**
 * Writes a file and creates its parent directories, unless the file already has this content. The
 * write is atomic, because other builds and tests may be using the file at the same time.
 *
 * @param {string} path
 * @param {string | Uint8Array} content
 */
export function writeFileIfChanged(path, content) {
  const bytes = /** @type {any} */ (Buffer.from(content));
  if (existsSync(path) && readFileSync(path).equals(bytes)) return;
  mkdirSync(dirname(path), { recursive: true });
  const tempPath = `${path}.${process.pid}.tmp`;
  writeFileSync(tempPath, bytes);
  renameSync(tempPath, path);
}

/**
 * Lists files recursively.
 *
 * @param {string[]} paths Files and directories. Paths that do not exist are ignored.
 * @param {string} [suffix] List only files whose path ends with this, such as `.test.mjs`.
 * @returns {string[]} The sorted paths of the files.
 */
export function listFiles(paths, suffix = '') {
  return paths
    .filter((path) => existsSync(path))
    .flatMap((path) => {
      if (!statSync(path).isDirectory()) return [path];
      const children = readdirSync(path).map((name) => join(path, name));
      return listFiles(children, suffix);
    })
    .filter((path) => path.endsWith(suffix))
    .sort();
}

/**
 * Computes a single hash of the paths and contents of several files.
 *
 * @param {string[]} files
 * @param {string[]} [extraInputs] Other values to include in the hash, such as tool versions.
 * @returns {string} The SHA-256 hash in hexadecimal.
 */
export function hashFiles(files, extraInputs = []) {
  const hash = createHash('sha256');
  for (const file of files) {
    hash.update(`${file}\0`);
    hash.update(/** @type {any} */ (readFileSync(file)));
    hash.update('\0');
  }
  hash.update(extraInputs.join('\0'));
  return hash.digest('hex');
}
