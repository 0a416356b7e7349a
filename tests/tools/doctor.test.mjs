// Tests the `pouchdb-doctor` command as a child process with piped output.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { addSlowFilter, makeTombstones } from '../support/degraded-servers.mjs';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../support/fixtures.mjs';

const DOCTOR_BIN = fileURLToPath(new URL('../../tools/doctor/bin.js', import.meta.url));

/**
 * @param {string[]} args
 * @param {object} [options]
 * @param {Record<string, string>} [options.env]
 * @param {(child: import('node:child_process').ChildProcess) => void} [options.onSpawn]
 * @returns {Promise<{ exitCode: number | null, stdout: string, stderr: string }>}
 */
async function runDoctor(args, { env, onSpawn } = {}) {
  const child = spawn(process.execPath, [DOCTOR_BIN, ...args], {
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  onSpawn?.(child);
  const [stdout, stderr, [exitCode]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ]);
  return { exitCode, stdout, stderr };
}

/** @param {import('node:test').TestContext} t */
function createTempDir(t) {
  const directory = mkdtempSync(join(tmpdir(), 'doctor-test-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/**
 * Asserts that the output has no ANSI escape codes and fits in 80 columns.
 *
 * @param {string} output
 */
function assertPlainText(output) {
  assert.equal(output.includes('\u001b'), false);
  for (const line of output.split('\n')) assert.ok(line.length <= 80, line);
}

test('prints the help for --help or if there are no arguments', async () => {
  const { exitCode, stdout } = await runDoctor([]);
  assert.equal(exitCode, 2);
  assert.match(stdout, /pouchdb-doctor URL/);
  assertPlainText(stdout);
  assert.equal((await runDoctor(['--help'])).exitCode, 0);
});

test('explains invalid arguments in one line', async () => {
  /** @type {[args: string[], message: RegExp][]} */
  const cases = [
    [['--jsno'], /'--jsno'/],
    [['syn', 'http://127.0.0.1:1/db'], /no command "syn"/],
    [['couch.example.com/notes'], /not the URL/],
    [['http://127.0.0.1:5984'], /Add the name of a database/],
    [['sync', 'http://127.0.0.1:1/db'], /a folder/],
    [['http://127.0.0.1:1/db', '--selector', '{'], /expects JSON/],
  ];
  for (const [args, message] of cases) {
    const { exitCode, stdout, stderr } = await runDoctor(args);
    assert.deepEqual([exitCode, stdout], [2, ''], args.join(' '));
    assert.match(stderr.trim(), message);
    assert.equal(stderr.trim().split('\n').length, 1);
  }
});

test('prints the diagnosis as plain text or as JSON', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20, users: { admin: 'se%cret' } });
  // Tombstones cause a finding that does not depend on timing. A busy machine may add others.
  database.bulkDocs(makeTombstones(600), { new_edits: false });
  const urlWithUser = url.replace('//', '//admin@');
  const env = { COUCH_PASSWORD: 'se%cret' };

  const { exitCode, stdout, stderr } = await runDoctor([urlWithUser], { env });
  assert.deepEqual([exitCode, stderr], [0, '']);
  assert.match(stdout, /^\d\. 600 of 620 documents are deleted/m);
  assert.match(stdout, /with pouchdb-fast-sync +\d/);
  assertPlainText(stdout);

  const diagnosis = JSON.parse((await runDoctor([urlWithUser, '--json'], { env })).stdout);
  assert.ok(diagnosis.findings.some(({ id }) => id === 'tombstones'));
  assert.equal(diagnosis.url, url);
  assert.equal(couch.findRequests(/^(PUT|DELETE)/).length, 0);
});

test('counts the attachments even if few documents have one', async (t) => {
  const { database, url } = await setupServer(t, { docs: 98 });
  const withoutFiles = await runDoctor([url]);
  assert.match(withoutFiles.stdout, /^ +attachments +none in a sample of 98 documents$/m);

  database.bulkDocs(['a', 'b'].map((id) => makeFileDoc(id, 3_000_000)));
  const withFiles = await runDoctor([url]);
  assert.match(withFiles.stdout, /^ +attachments +2 \(6 MB\) in a sample of 100 documents$/m);
});

test('sends a wrong password only once, and explains how to supply a missing one', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 1, users: { admin: 'secret' } });
  const urlWithUser = url.replace('//', '//admin@');
  const commandLines = [
    [urlWithUser],
    ['compare', urlWithUser],
    ['sync', urlWithUser, join(createTempDir(t), 'db')],
  ];
  for (const args of commandLines) {
    couch.clearLog();
    const { exitCode, stderr } = await runDoctor(args, { env: { COUCH_PASSWORD: 'wrong' } });
    assert.equal(exitCode, 1);
    assert.match(stderr, /^http:\S+ does not accept this user and password \(401\)\.\n$/);
    assert.equal(couch.countRequests(), 1);
  }

  const withoutUser = await runDoctor([url]);
  assert.match(withoutUser.stderr, /requires a user and password \(401\)\. .*COUCH_PASSWORD/);
  const withoutPassword = await runDoctor([urlWithUser]);
  assert.match(withoutPassword.stderr, /The password for admin is missing/);
});

test('prints a partial diagnosis after Ctrl-C', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 200 });
  addSlowFilter(couch, 20);
  const { exitCode, stdout } = await runDoctor([url, '--filter', 'app/mine'], {
    onSpawn(child) {
      couch.db('db').onRequest = async ({ query }) => {
        if (!query.filter) return;
        child.kill('SIGINT');
        await once(child, 'exit');
      };
    },
  });
  assert.equal(exitCode, 130);
  assert.match(stdout, /the changes feed: stopped/);
  assert.match(stdout, /^ {2}round trip/m);
});

test('accepts a URL copied from Fauxton', async (t) => {
  const { url } = await setupServer(t, { docs: 3 });
  const fauxtonUrl = url.replace(/db$/, '_utils/#database/db/_all_docs');
  const { stdout } = await runDoctor([fauxtonUrl, '--json']);
  assert.equal(JSON.parse(stdout).url, url);
});

test('exits with code 1 if the changes feed cannot be read', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 3 });
  couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: faults.html(502) });
  assert.equal((await runDoctor([url])).exitCode, 1);
});

test('sync copies a database into a folder, and resumes from its checkpoint', async (t) => {
  const { database, url } = await setupServer(t, { docs: 50 });
  const directory = join(createTempDir(t), 'mine', 'notes');
  const firstRun = await runDoctor(['sync', url, directory]);
  assert.deepEqual([firstRun.exitCode, firstRun.stderr], [0, '']);
  assert.match(firstRun.stdout, /^50 revisions written in .* contains 50 documents\.$/m);

  database.bulkDocs(makeDocs(7, 100));
  const secondRun = await runDoctor(['sync', url, directory, '--json']);
  const { written, documents, complete } = JSON.parse(secondRun.stdout);
  assert.deepEqual({ written, documents, complete }, { written: 7, documents: 57, complete: true });
});

test('sync writes nothing if the folder has other files or the database is missing', async (t) => {
  const { url } = await setupServer(t, { docs: 50 });
  const directory = createTempDir(t);
  writeFileSync(join(directory, 'letter.txt'), 'hello');
  assert.equal((await runDoctor(['sync', url, directory])).exitCode, 2);
  assert.deepEqual(readdirSync(directory), ['letter.txt']);

  const newDirectory = join(directory, 'new');
  assert.equal((await runDoctor(['sync', url.replace(/db$/, 'none'), newDirectory])).exitCode, 1);
  assert.equal(existsSync(newDirectory), false);
});

test('compare reports that the three databases are equal', async (t) => {
  const { url, database } = await setupServer(t, { docs: 60 });
  const { rev } = database.put({
    _id: 'deleted',
    _attachments: { a: { content_type: 'text/plain', data: 'YWJj' } },
  });
  database.put({ _id: 'deleted', _rev: rev, _deleted: true });
  const { exitCode, stdout } = await runDoctor(['compare', url]);
  assert.equal(exitCode, 0, stdout);
  assert.match(stdout, /The three databases are equal: 61 documents\./);
  assertPlainText(stdout);
});
