// Runs each test file in tests/couchdb against an older server, CouchDB 3.2.2.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { basename, join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { installCondaPackage } from '../../scripts/lib/conda.mjs';
import { startCouchDB } from '../../tools/servers/couchdb.mjs';
import { listFiles } from '../../scripts/lib/files.mjs';
import { root } from '../../scripts/lib/run.mjs';
import { optionalTool } from './support/tools.mjs';

const VERSION = '3.2.2';

const { skip } = await optionalTool(installCondaPackage('couchdb', VERSION));
const couchdb = skip ? undefined : await startCouchDB({ version: VERSION });
after(() => couchdb?.stop());

for (const file of listFiles([join(root, 'tests', 'couchdb')], '.test.mjs')) {
  test(`${basename(file)} passes on CouchDB ${VERSION}`, { skip }, async () => {
    // If it inherited NODE_TEST_CONTEXT, the child process would report in a binary format.
    const env = { ...process.env, COUCH_URL: couchdb.url, NODE_TEST_CONTEXT: undefined };
    await promisify(execFile)(process.execPath, ['--test-reporter=spec', file], { env }).catch(
      (error) => assert.fail(`${error.message}\n${error.stdout}`),
    );
  });
}
