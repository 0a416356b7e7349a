// The kinds of requests and failures for which the plugin's errors are compared with those of the
// built-in replicator, in Node and in browsers.

import assert from 'node:assert/strict';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';

export const NOTES = [
  { _id: 'note' },
  { _id: 'photo', _attachments: { file: { content_type: 'image/png', data: 'AAAA' } } },
];

/** Each condition includes the requests to which a replicator may fall back. */
export const REQUESTS = [
  { direction: 'pull', name: 'every request', when: {} },
  { direction: 'push', name: 'every request', when: {} },
  { direction: 'pull', name: 'reading a checkpoint', when: { method: 'GET', path: /_local/ } },
  { direction: 'push', name: 'writing a checkpoint', when: { method: 'PUT', path: /_local/ } },
  { direction: 'pull', name: 'the feed', when: { path: /_changes/ } },
  { direction: 'pull', name: 'downloads', when: { path: /_bulk_get|open_revs/ } },
  { direction: 'push', name: 'diffs', when: { path: /_revs_diff/ } },
  { direction: 'push', name: 'uploads', when: { path: /_bulk_docs/ } },
];

const couchError = (status, error) => faults.status(status, { error, reason: 'The reason' });

/** `page` is set for a body that is not JSON, and has the status that the plugin reports. */
export const FAILURES = [
  { name: 'no response', action: faults.resetBeforeHandling() },
  { name: '400', action: couchError(400, 'bad_request') },
  { name: '401', action: couchError(401, 'unauthorized') },
  { name: '403', action: couchError(403, 'forbidden') },
  { name: '404', action: couchError(404, 'not_found') },
  { name: '413', action: couchError(413, 'too_large') },
  { name: '429', action: couchError(429, 'too_many_requests') },
  { name: '500', action: couchError(500, 'unknown_error') },
  { name: "a gateway's 503", action: couchError(503, 'Service Unavailable') },
  { name: "a gateway's 401", action: faults.status(401, { message: 'The token has expired' }) },
  { name: 'an error page', action: faults.html(502), page: { status: 502 } },
  { name: 'a login page', action: faults.html(200), page: { status: undefined } },
];

/** Browsers retry in real time, so they get a sample. In Node, PouchDB hangs if a body breaks off. */
export const BROWSER_FAILURES = [
  ...FAILURES.filter(({ name }) => ['no response', '401', 'a login page'].includes(name)),
  { name: 'a broken connection', action: faults.truncate(1, { reset: true }), breaksBody: true },
];

/** Node's messages contain the URL, which differs between the replicators. */
function comparableFields({ name, status, message }) {
  return { name, status, message: message.replace(/http:\S+/, 'URL') };
}

/**
 * Asserts that the plugin's error has the name, status and message of the built-in replicator's. For
 * a page, that one only has the message of the JSON parser.
 */
export function assertSameError(actual, expected, failure) {
  const { page } = failure;
  assert.equal(Boolean(actual), Boolean(expected), 'only one replicator has failed');
  if (!expected) return;
  if (!page) {
    assert.deepEqual(comparableFields(actual), comparableFields(expected));
    return;
  }
  assert.equal(actual.name, expected.name);
  assert.equal(actual.status, page.status);
  assert.match(actual.message, /the response is not (valid JSON|from CouchDB)/);
}
