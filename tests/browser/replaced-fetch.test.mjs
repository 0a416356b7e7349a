// Tests pages whose global `fetch` was replaced. One that may damage or transform bodies must get
// PouchDB's requests, without a failed or repeated transfer. One that presents itself as the
// original should not make transfers slower.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { DEFAULT_CORS } from '../../tools/servers/fake-couchdb/cors.mjs';
import { makeDocs, makeLongDocs, setupServer } from '../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../support/snapshot.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openTab, SITE_OPTIONS_BY_MODE } from './support/harness.mjs';

const PHOTO_COUNT = 12;

const ATTACHMENT_GET = /GET \/db\/note-\d+\/photo/;
const REQUEST_WITH_DATA = /(GET|POST) .*attachments=true/;

/**
 * Runs in the page.
 *
 * @param {string} kind
 */
function replaceFetch(kind) {
  const nativeFetch = globalThis.fetch.bind(globalThis);

  /** Like CapacitorHttp, which passes everything except a GET to native code as text. */
  async function fetchAsText(resource, init) {
    const request = new Request(resource, init);
    if (request.method === 'GET') return nativeFetch(request);
    const response = await nativeFetch(new Request(request, { body: await request.text() }));
    const rebuilt = new Response(await response.text(), response);
    return Object.defineProperty(rebuilt, 'url', { value: response.url });
  }

  /** Like Sentry and zone.js, whose wrappers show the source text of the original. */
  function disguise(wrapper) {
    const original = globalThis.fetch;
    const { toString } = Function.prototype;
    Function.prototype.toString = function () {
      return toString.call(this === wrapper ? original : this);
    };
    return wrapper;
  }

  const observe = (url, init) => nativeFetch(url, init);
  const factories = {
    text: () => fetchAsText,
    boundText: () => fetchAsText.bind(globalThis),
    proxiedText: () => new Proxy(fetch, { apply: (_, __, [url, init]) => fetchAsText(url, init) }),
    observer: () => observe,
    disguisedObserver: () => disguise(observe),
  };
  globalThis.fetch = factories[kind]();
}

/**
 * @param {number} count
 * @param {number} bytes
 */
function makeDocsWithPhoto(count, bytes) {
  return makeDocs(count).map((doc) => {
    const photo = { content_type: 'image/jpeg', data: randomBytes(bytes).toString('base64') };
    return { ...doc, _attachments: { photo } };
  });
}

inEachBrowser((browser) => {
  for (const [mode, siteOptions] of Object.entries(SITE_OPTIONS_BY_MODE)) {
    for (const [kind, expectedGets] of Object.entries({
      text: PHOTO_COUNT,
      observer: PHOTO_COUNT,
      // Without the engine, the requests are always those of PouchDB.
      disguisedObserver: mode === 'withWasm' ? 0 : PHOTO_COUNT,
    })) {
      test(`${browser.name}, ${mode}: downloads each attachment once with the "${kind}" fetch`, async (t) => {
        const docs = makeDocsWithPhoto(PHOTO_COUNT, 2000);
        const { couch, database, url } = await setupServer(t, { docs, cors: DEFAULT_CORS });
        const tab = await openTab(t, browser, siteOptions);
        await tab.page.evaluate(replaceFetch, kind);

        await tab.openAndReplicate('plugin', 'indexeddb', [], 'pull', url);

        assertSameDatabase(takeServerSnapshot(database), await tab.snapshot('plugin'));
        assert.equal(couch.countRequests(ATTACHMENT_GET), expectedGets);
        assert.equal(couch.countRequests(REQUEST_WITH_DATA), expectedGets === 0 ? 1 : 0);
      });
    }
  }

  test(`${browser.name}: downloads attachments in bulk with transparentFetch`, async (t) => {
    const docs = makeDocsWithPhoto(PHOTO_COUNT, 2000);
    const { couch, database, url } = await setupServer(t, { docs, cors: DEFAULT_CORS });
    const tab = await openTab(t, browser);
    await tab.page.evaluate(replaceFetch, 'observer');
    await tab.call('open', 'plugin', 'indexeddb');
    await tab.call('bulkDocs', 'plugin', [{ ...makeDocsWithPhoto(1, 300_000)[0], _id: 'large' }]);

    await tab.call('replicate', 'plugin', 'sync', url, { fastSync: { transparentFetch: true } });

    assertSameDatabase(takeServerSnapshot(database), await tab.snapshot('plugin'));
    assert.equal(couch.countRequests(ATTACHMENT_GET), 0);
  });

  test(`${browser.name}: a variable that shadows the global fetch gets every request`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithPhoto(2, 2000) });
    const tab = await openTab(t, browser);
    await tab.page.evaluate(() => {
      const script = document.createElement('script');
      script.textContent = `const fetch = (url, init) => {
        init.headers.set('authorization', 'Bearer token');
        return globalThis.fetch(url, init);
      };`;
      document.head.append(script);
    });
    await tab.call('open', 'plugin', 'indexeddb');
    await tab.call('bulkDocs', 'plugin', makeDocs(5, 100));

    const { error } = await tab.call('replicate', 'plugin', 'sync', url);

    assert.ifError(error);
    assertSameDatabase(takeServerSnapshot(database), await tab.snapshot('plugin'));
    const requests = couch.log.filter(({ method }) => method !== 'OPTIONS');
    const bypassing = requests.filter(({ headers }) => !headers.authorization);
    assert.deepEqual(
      bypassing.map(({ path }) => path),
      [],
    );
  });

  for (const kind of ['text', 'boundText', 'proxiedText', 'observer', 'disguisedObserver']) {
    const isTrusted = kind === 'disguisedObserver';
    test(`${browser.name}: uploads ${isTrusted ? 'binary bodies' : 'only JSON'} with the "${kind}" fetch`, async (t) => {
      const cors = { headers: [...DEFAULT_CORS.headers, 'content-encoding'] };
      const { couch, database, url } = await setupServer(t, { cors });
      const tab = await openTab(t, browser);
      await tab.page.evaluate(replaceFetch, kind);
      await tab.call('open', 'plugin', 'indexeddb');
      const [largeDoc] = makeDocsWithPhoto(1, 300_000);
      await tab.call('bulkDocs', 'plugin', [...makeLongDocs(30), { ...largeDoc, _id: 'large' }]);

      await tab.call('replicate', 'plugin', 'push', url, { fastSync: { compressUploads: true } });

      assertSameDatabase(await tab.snapshot('plugin'), takeServerSnapshot(database));
      const isCompressed = couch.log.some(({ headers }) => headers['content-encoding']);
      assert.equal(isCompressed, isTrusted);
    });
  }
});
