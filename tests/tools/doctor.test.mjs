// pouchdb-doctor as a person runs it, with its output piped: what it says, how it ends, and what it leaves.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { addSlowFilter, makeTombstones } from '../support/degraded-servers.mjs';
import { faults } from '../support/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';

const bin = fileURLToPath(new URL('../../tools/doctor/bin.js', import.meta.url));

/**
 * @param {string[]} args
 * @param {{ env?: Record<string, string>, onStart?: (child: import('node:child_process').ChildProcess) => void }} [options]
 * @returns {Promise<{ code: number, said: string, complained: string }>}
 */
function doctor(args, { env = {}, onStart } = {}) {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [bin, ...args], {
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const text = { said: '', complained: '' };
    child.stdout.on('data', (chunk) => {
      text.said += chunk;
    });
    child.stderr.on('data', (chunk) => {
      text.complained += chunk;
    });
    child.on('error', reject);
    child.on('close', (code) => resolve({ code: code ?? -1, ...text }));
    onStart?.(child);
  });
}

/** @param {import('node:test').TestContext} t */
function folder(t) {
  const path = mkdtempSync(join(tmpdir(), 'doctor-test-'));
  t.after(() => rmSync(path, { recursive: true, force: true }));
  return path;
}

/** @param {string} text */
function assertPlain(text) {
  assert.equal(text.includes('\u001b'), false);
  for (const line of text.split('\n')) assert.ok(line.length <= 80, line);
}

test('without arguments it explains itself; wrong ones are named', async () => {
  const bare = await doctor([]);
  assert.equal(bare.code, 2);
  assert.match(bare.said, /pouchdb-doctor URL/);
  assertPlain(bare.said);
  assert.equal((await doctor(['--help'])).code, 0);
  /** @type {[string[], RegExp][]} */
  const cases = [
    [['--jsno'], /'--jsno'/],
    [['syn', 'http://127.0.0.1:1/db'], /no command "syn"/],
    [['couch.example.com/notes'], /not the URL/],
    [['http://127.0.0.1:5984'], /Add the name of a database/],
    [['sync', 'http://127.0.0.1:1/db'], /a folder/],
    [['http://127.0.0.1:1/db', '--selector', '{'], /expects JSON/],
  ];
  for (const [args, message] of cases) {
    const { code, said, complained } = await doctor(args);
    assert.deepEqual([code, said], [2, ''], args.join(' '));
    assert.match(complained.trim(), message);
    assert.equal(complained.trim().split('\n').length, 1);
  }
});

test('diagnose: findings, prediction and figures in 80 columns, and as JSON', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20, users: { admin: 'se%cret' } });
  // A finding that does not depend on measured times. A busy machine may add others.
  database.bulkDocs(makeTombstones(600), { new_edits: false });
  const asked = url.replace('//', '//admin@');
  const { code, said, complained } = await doctor([asked], { env: { COUCH_PASSWORD: 'se%cret' } });
  assert.deepEqual([code, complained], [0, '']);
  assert.match(said, /^\d\. 600 of 620 documents are deleted/m);
  assert.match(said, /with pouchdb-fast-sync +\d/);
  assertPlain(said);
  const { findings, url: shown } = JSON.parse(
    (await doctor([asked, '--json'], { env: { COUCH_PASSWORD: 'se%cret' } })).said,
  );
  assert.ok(findings.some(({ id }) => id === 'tombstones'));
  assert.equal(shown, url);
  assert.equal(couch.findRequests(/^(PUT|DELETE)/).length, 0);
});

test('a wrong password is sent once, and one that is missing is asked for', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 1, users: { admin: 'secret' } });
  for (const command of [[], ['compare'], ['sync']]) {
    couch.clearLog();
    const args = [
      ...command,
      url.replace('//', '//admin@'),
      ...(command[0] === 'sync' ? [join(folder(t), 'db')] : []),
    ];
    const { code, complained } = await doctor(args, { env: { COUCH_PASSWORD: 'wrong' } });
    assert.equal(code, 1);
    assert.match(complained, /^http:\S+ does not accept this user and password \(401\)\.\n$/);
    assert.equal(couch.countRequests(), 1);
  }
  const anonymous = await doctor([url]);
  assert.match(anonymous.complained, /requires a user and password \(401\)\. .*COUCH_PASSWORD/);
  assert.match(
    (await doctor([url.replace('//', '//admin@')])).complained,
    /The password for admin is missing/,
  );
});

test('Ctrl-C: it concludes from what it has', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 200 });
  addSlowFilter(couch, 20);
  const { code, said } = await doctor([url, '--filter', 'app/mine'], {
    onStart(child) {
      couch.db('db').onRequest = async ({ query }) => {
        if (!query.filter) return;
        child.kill('SIGINT');
        await once(child, 'exit');
      };
    },
  });
  assert.equal(code, 130);
  assert.match(said, /the changes feed: stopped/);
  assert.match(said, /round trip/);
});

test('the address that the browser shows at a database is understood; a server that answers nothing useful is a failure', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 3 });
  const { said } = await doctor([url.replace(/db$/, '_utils/#database/db/_all_docs'), '--json']);
  assert.equal(JSON.parse(said).url, url);
  couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: faults.html(502) });
  assert.equal((await doctor([url])).code, 1);
});

test('sync: into a folder, and on from there', async (t) => {
  const { database, url } = await setupServer(t, { docs: 50 });
  const path = join(folder(t), 'mine', 'notes');
  const first = await doctor(['sync', url, path]);
  assert.deepEqual([first.code, first.complained], [0, '']);
  assert.match(first.said, /^50 revisions written in .* holds 50 documents\.$/m);
  database.bulkDocs(makeDocs(7, 100));
  const { written, documents, complete } = JSON.parse(
    (await doctor(['sync', url, path, '--json'])).said,
  );
  assert.deepEqual({ written, documents, complete }, { written: 7, documents: 57, complete: true });

  const other = folder(t);
  writeFileSync(join(other, 'letter.txt'), 'dear');
  const refused = await doctor(['sync', url, other]);
  assert.equal(refused.code, 2);
  assert.deepEqual(readdirSync(other), ['letter.txt']);
  const missing = join(other, 'new');
  assert.equal((await doctor(['sync', url.replace(/db$/, 'none'), missing])).code, 1);
  assert.equal(existsSync(missing), false);
});

test('compare: three times, and equal', async (t) => {
  const { url, database } = await setupServer(t, { docs: 60 });
  const { rev } = database.put({
    _id: 'gone',
    _attachments: { a: { content_type: 'text/plain', data: 'YWJj' } },
  });
  database.put({ _id: 'gone', _rev: rev, _deleted: true });
  const { code, said } = await doctor(['compare', url]);
  assert.equal(code, 0, said);
  assert.match(said, /The three databases are equal: 61 documents\./);
  assertPlain(said);
});
