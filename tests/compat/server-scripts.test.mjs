// The scripts that provide servers leave nothing behind, and print no password.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { CouchDBUnavailableError, startCouchDB } from '../../scripts/lib/couchdb.mjs';
import { startServerProcess } from '../../scripts/lib/server-process.mjs';
import { waitFor } from '../support/record-events.mjs';
import { setupServer } from '../support/fixtures.mjs';

const createTempDir = () => mkdtempSync(join(tmpdir(), 'fast-sync-'));

for (const signal of ['SIGINT', 'SIGKILL']) {
  test(
    `a server and its data are removed after ${signal} to the parent's process group`,
    { timeout: 60_000 },
    async (t) => {
      const tempDir = createTempDir();
      const options = { command: 'sh', args: ['-c', 'echo $$; exec sleep 600'], tempDir };
      const script = `
      import { startServerProcess } from ${JSON.stringify(import.meta.resolve('../../scripts/lib/server-process.mjs'))};
      const { readyMatch } = await startServerProcess({ ...${JSON.stringify(options)}, readyPattern: /[0-9]+/ });
      console.log(readyMatch[0]);`;
      const parent = spawn(process.execPath, ['--input-type=module', '--eval', script], {
        detached: true,
      });
      const [serverPid] = await once(parent.stdout, 'data');
      process.kill(-parent.pid, signal);
      await waitFor(t, () => !existsSync(tempDir));
      assert.throws(() => process.kill(Number(serverPid), 0), { code: 'ESRCH' });
    },
  );
}

test('a server that exits is reported with its output', async () => {
  const options = {
    command: 'sh',
    args: ['-c', 'echo bad config >&2'],
    tempDir: createTempDir(),
    readyPattern: /ready/,
  };
  await assert.rejects(startServerProcess(options), /bad config/);
});

test('a bad COUCH_URL is explained without its password, and is no reason to skip', async (t) => {
  const { couch } = await setupServer(t, { users: { admin: 'secret', anna: 'hunter2' } });
  const { host } = new URL(couch.url);
  const messages = {
    [`admin:hunter2@${host}`]: /must look like/,
    [`http://admin:1/hunter2@${host}`]: /must look like/,
    [`http://admin:hunter2%@${host}`]: /must look like/,
    [`http://admin:hunter2@${host}/db`]: /without a path/,
    [`http://admin:hunter2@${host}`]: /rejected the credentials/,
    [`http://anna:hunter2@${host}`]: /server admin/,
    'http://admin:hunter2@127.0.0.1:2': /ECONNREFUSED/,
  };
  for (const [url, message] of Object.entries(messages)) {
    process.env.COUCH_URL = url;
    const error = await startCouchDB().catch((error) => error);
    assert.match(error.message, message);
    assert.doesNotMatch(inspect(error), /hunter2/);
    assert.ok(!(error instanceof CouchDBUnavailableError));
  }
});
