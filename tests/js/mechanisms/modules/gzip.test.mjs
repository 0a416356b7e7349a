// Tests that a small gzipped attachment cannot expand beyond its size limit.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { gunzip } from '../../../../js/platform/gzip.ts';

const BYTE_COUNT = 1_000_000;
const COMPRESSED = new Uint8Array(gzipSync(new Uint8Array(BYTE_COUNT)));

for (const decoder of ['zlib', 'DecompressionStream']) {
  test(`decompresses up to the limit, and no further, with ${decoder}`, async (t) => {
    if (decoder !== 'zlib') t.mock.method(process, 'getBuiltinModule', () => undefined);
    const message = decoder === 'zlib' ? /Buffer larger than/ : /data is too large/;

    assert.equal((await gunzip(COMPRESSED, BYTE_COUNT)).length, BYTE_COUNT);
    await assert.rejects(gunzip(COMPRESSED, BYTE_COUNT - 1), { name: 'RangeError', message });
  });
}
