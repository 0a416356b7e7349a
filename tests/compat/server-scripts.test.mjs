// Tests the scripts that start servers for the test suites. They must clean up their processes and
// temporary files, and must never print a password.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { CouchDBUnavailableError, startCouchDB } from '../../tools/servers/couchdb.mjs';
import { startServerProcess } from '../../tools/servers/server-process.mjs';
import { waitFor } from '../support/record-events.mjs';
import { setupServer } from '../support/fixtures.mjs';

const SERVER_PROCESS_MODULE = import.meta.resolve('../../tools/servers/server-process.mjs');

const createTempDir = () => mkdtempSync(join(tmpdir(), 'fast-sync-'));

for (const signal of ['SIGINT', 'SIGKILL']) {
  test(
    `stops the server and deletes its data if the parent's process group gets ${signal}`,
    { timeout: 60_000 },
    async (t) => {
      const tempDir = createTempDir();
      // In place of a server, run a shell that prints its process ID and then sleeps.
      const options = { command: 'sh', args: ['-c', 'echo $$; exec sleep 600'], tempDir };
      const parentScript = `
      import { startServerProcess } from ${JSON.stringify(SERVER_PROCESS_MODULE)};
      const { readyMatch } = await startServerProcess({ ...${JSON.stringify(options)}, readyPattern: /[0-9]+/ });
      console.log(readyMatch[0]);`;
      const parent = spawn(process.execPath, ['--input-type=module', '--eval', parentScript], {
        detached: true,
      });
      const [serverPid] = await once(parent.stdout, 'data');
      process.kill(-parent.pid, signal);
      await waitFor(t, () => !existsSync(tempDir));
      // Signal 0 only checks whether the process exists.
      assert.throws(() => process.kill(Number(serverPid), 0), { code: 'ESRCH' });
    },
  );
}

test('includes the output in the error if a server exits during startup', async () => {
  const options = {
    command: 'sh',
    args: ['-c', 'echo bad config >&2'],
    tempDir: createTempDir(),
    readyPattern: /ready/,
  };
  await assert.rejects(startServerProcess(options), /bad config/);
});

test('rejects an unusable COUCH_URL with an explanation that omits the password', async (t) => {
  const { couch } = await setupServer(t, { users: { admin: 'secret', anna: 'hunter2' } });
  const { host } = new URL(couch.url);
  const expectedMessagesByUrl = {
    [`admin:hunter2@${host}`]: /must look like/,
    [`http://admin:1/hunter2@${host}`]: /must look like/,
    [`http://admin:hunter2%@${host}`]: /must look like/,
    [`http://admin:hunter2@${host}/db`]: /without a path/,
    [`http://admin:hunter2@${host}`]: /rejected the credentials/,
    [`http://anna:hunter2@${host}`]: /server admin/,
    'http://admin:hunter2@127.0.0.1:2': /ECONNREFUSED/,
  };
  for (const [url, expectedMessage] of Object.entries(expectedMessagesByUrl)) {
    process.env.COUCH_URL = url;
    const error = await startCouchDB().catch((error) => error);
    assert.match(error.message, expectedMessage);
    assert.doesNotMatch(inspect(error), /hunter2/);
    // This error type would make the test runner skip the CouchDB tests instead of failing.
    assert.ok(!(error instanceof CouchDBUnavailableError));
  }
});
