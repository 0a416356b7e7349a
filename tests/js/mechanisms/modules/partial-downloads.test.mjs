// Tests the limits on the memory of interrupted downloads.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AttachmentBuffer } from '../../../../js/databases/couch/attachments/attachment-buffer.ts';
import { PartialDownloads } from '../../../../js/databases/couch/attachments/partial-downloads.ts';

function createPartial(digest, totalBytes) {
  const buffer = new AttachmentBuffer();
  return { digest, buffer, totalBytes, revisionBytes: totalBytes, failureCount: 0 };
}

test('keeps a full buffer and one larger revision, and drops the oldest', () => {
  const downloads = new PartialDownloads(100);
  const partials = [500, 400, 60, 40].map((bytes) => createPartial(`md5-${bytes}`, bytes));

  for (const partial of partials) downloads.keep(partial);

  assert.deepEqual(
    partials.filter(({ digest }) => downloads.has({ digest })),
    partials.slice(1),
  );
});

test('keeps nothing once it is closed', () => {
  const downloads = new PartialDownloads(100);

  downloads.keep(createPartial('before', 10));
  downloads.close();
  downloads.keep(createPartial('after', 10));

  assert.ok(!['before', 'after'].some((digest) => downloads.has({ digest })));
});
