// Temporary directories for local databases.
import { rmSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/**
 * Creates a directory, passes it to `use`, and removes it afterwards. It is also removed if the
 * process exits first, for example on a second Ctrl-C.
 *
 * @template T
 * @param {(directory: string) => Promise<T>} use
 * @returns {Promise<T>}
 */
export async function withTempDir(use) {
  const directory = await mkdtemp(join(tmpdir(), 'pouchdb-doctor-'));
  const remove = () => rmSync(directory, { recursive: true, force: true });
  process.once('exit', remove);
  try {
    return await use(directory);
  } finally {
    process.off('exit', remove);
    remove();
  }
}
