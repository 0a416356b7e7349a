// A first sync with attachments in both directions, and the check that the planner issued its
// requests. The tests for Node and for browsers share them.

import assert from 'node:assert/strict';
import { makeDocs, makeReplicatedDoc, makeRev } from './fixtures.mjs';

/** @import { FakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs' */

const NOTES_PER_SIDE = 50;

const SMALL_ATTACHMENT_BYTES = 2_000;

/** An attachment of more than 256 kB is downloaded with a request of its own. */
const LARGE_ATTACHMENT_BYTES = 300_000;

/** Matches the requests that the planner does not issue: information, checkpoints and the feed. */
const UNPLANNED_PATH_PATTERN = /^\/(db\/?|db\/_changes|db\/_local\/.+)?$/;

/** Each of these kinds must occur, or the comparison would say nothing about it. */
const REQUEST_KINDS = {
  diff: /^POST _revs_diff/,
  download: /^POST _bulk_get/,
  upload: /^POST _bulk_docs/,
  attachment: /^GET note-\d+\/photo/,
};

export const SERVER_NOTES = makeNotes(0);
export const LOCAL_NOTES = makeNotes(NOTES_PER_SIDE);

/**
 * Returns revisions with one attachment each, of which two are large.
 *
 * @param {number} firstNumber
 */
function makeNotes(firstNumber) {
  return makeDocs(NOTES_PER_SIDE, firstNumber).map(({ _id, text }, index) => {
    const byteCount = index % 25 === 0 ? LARGE_ATTACHMENT_BYTES : SMALL_ATTACHMENT_BYTES;
    const data = Buffer.alloc(byteCount, _id).toString('base64');
    const _attachments = { photo: { content_type: 'image/jpeg', data } };
    return makeReplicatedDoc(_id, [makeRev(1, _id)], { text, _attachments });
  });
}

/**
 * Returns the requests for revisions and attachments that the server has received.
 *
 * @param {FakeCouchDB} couch
 */
export function listTransferRequests(couch) {
  return couch.log.filter(
    ({ preflight, path }) => !preflight && !UNPLANNED_PATH_PATTERN.test(path),
  );
}

/**
 * Asserts that the server has received exactly the requests that the planner has logged.
 *
 * @param {FakeCouchDB} couch
 * @param {string[]} messages - What the `logger` option has received.
 */
export function assertAllPlanned(couch, messages) {
  const received = listTransferRequests(couch).map(
    ({ method, path }) => `${method} ${path.replace('/db/', '')}`,
  );
  const planned = messages.flatMap((message) => /: Planned (\w+ [^\s?]+)/.exec(message)?.[1] ?? []);
  for (const [kind, pattern] of Object.entries(REQUEST_KINDS)) {
    assert.ok(
      received.some((request) => pattern.test(request)),
      `there was no ${kind} request`,
    );
  }
  assert.deepEqual(received.sort(), planned.sort());
}
