// Tests that a database's canonical URL identifies it, and does not depend on the credentials.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { canonicalUrl, redactedUrl } from '../../../../js/util/url.ts';
import { escapePassword } from '../../../../tools/shared/url.js';

/** Characters that have a special meaning in a URL, or that must be encoded there. */
const SPECIAL_CHARACTERS = [...'/?#:@%&=+\\ []ü'];

/** One server's URL with a password for each special character, both unencoded and encoded. */
const SERVER_URLS = SPECIAL_CHARACTERS.map((character) => `left${character}right`)
  .flatMap((password) => [password, encodeURIComponent(password)])
  .map((password) => `https://anna:${password}@Host:443/couch`);

test('canonicalUrl() is the same for every way to address one database', () => {
  const expected = 'https://host/couch/a%40b';
  for (const serverUrl of SERVER_URLS) {
    assert.equal(canonicalUrl(`${serverUrl}/a@b/?key=value`), expected);
    assert.equal(canonicalUrl('a@b', { prefix: serverUrl }), expected);
    assert.equal(canonicalUrl({ name: 'a@b', __opts: { prefix: `${serverUrl}/` } }), expected);
  }
});

test('canonicalUrl() differs between different databases', () => {
  const urls = [
    'http://a/db',
    'https://a/db',
    'http://b/db',
    'http://a:1/db',
    'http://a/x/db',
    'http://a/x%2Fdb',
    'http://u:p@a/x@db',
    'http://u:p@a/y@db',
  ];
  assert.equal(new Set(urls.map((url) => canonicalUrl(url))).size, urls.length);
});

test('redactedUrl() contains no part of a password that PouchDB takes for a host or path', () => {
  for (const userInfo of ['me@example.com:sec/ret', 'anna:p@sec/ret', 'anna:12/sec:ret']) {
    assert.equal(redactedUrl({ name: `http://${userInfo}@host/db` }), 'http://<redacted>@host/db');
  }
  assert.equal(redactedUrl({ name: 'http://anna:secret@host/db' }), 'http://host/db');
});

test("pouchdb-doctor's escapePassword() keeps a password out of the URL's path", () => {
  for (const serverUrl of SERVER_URLS) {
    assert.equal(new URL(escapePassword(serverUrl)).pathname, '/couch');
  }
});
