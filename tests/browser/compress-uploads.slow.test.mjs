// Tests the `compressUploads` option across origins, where CORS has to allow `content-encoding`.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { DEFAULT_CORS } from '../../tools/servers/fake-couchdb/cors.mjs';
import { makeLongDocs, setupServer } from '../support/fixtures.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openTab } from './support/harness.mjs';

const DOCS = makeLongDocs(30);
const PHOTO_BYTES = 2_000_000;

const CASES = [
  { name: 'allows', headers: [...DEFAULT_CORS.headers, 'content-encoding'], encoding: 'gzip' },
  { name: 'does not allow', headers: DEFAULT_CORS.headers, encoding: undefined },
];

inEachBrowser((browser) => {
  test(`${browser.name}: compresses a photo to little more than its own size`, async (t) => {
    const cors = { headers: [...DEFAULT_CORS.headers, 'content-encoding'] };
    const { couch, database, url } = await setupServer(t, { cors });
    const data = randomBytes(PHOTO_BYTES).toString('base64');
    const photo = { content_type: 'image/jpeg', data };
    const tab = await openTab(t, browser);
    await tab.call('open', 'plugin', 'indexeddb');
    await tab.call('bulkDocs', 'plugin', [{ _id: 'note', _attachments: { photo } }]);

    await tab.call('replicate', 'plugin', 'push', url, { fastSync: { compressUploads: true } });

    assert.ok(
      database.dump().note.leaves[0].attachments.photo.bytes === data,
      'the photo is intact',
    );
    const sentBytes = couch.log.reduce((sum, { bytesIn }) => sum + bytesIn, 0);
    t.diagnostic(`${sentBytes} bytes`);
    assert.ok(sentBytes < PHOTO_BYTES * 1.05, `${sentBytes} bytes`);
  });

  for (const { name, headers, encoding } of CASES) {
    test(`${browser.name}: pushes with compressUploads if CORS ${name} the header`, async (t) => {
      const { couch, database, url } = await setupServer(t, { cors: { headers } });
      const tab = await openTab(t, browser);
      await tab.call('open', 'plugin', 'indexeddb');
      await tab.call('bulkDocs', 'plugin', DOCS);

      const options = { fastSync: { compressUploads: true } };
      const { events, result } = await tab.call('replicate', 'plugin', 'push', url, options);

      assert.deepEqual(events, ['active', 'change', 'paused', 'complete']);
      assert.equal(result.docs_written, DOCS.length);
      for (const { _id, text } of DOCS) assert.equal(database.get(_id).text, text);
      const requests = couch.log.filter(({ path }) => path.endsWith('/_bulk_docs'));
      assert.match(requests[0].headers['access-control-request-headers'], /content-encoding/);
      const uploads = requests.filter(({ preflight }) => !preflight);
      assert.deepEqual(
        uploads.map((upload) => upload.headers['content-encoding']),
        [encoding],
      );
    });
  }
});
