// Tests how an attempt ends.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Log } from '../../../../js/core/log.ts';
import { Attempt } from '../../../../js/replication/attempt.ts';

const createAttempt = () =>
  new Attempt({
    isRetry: false,
    classifyError: async (error) => ({ type: 'failed', error }),
    log: new Log(),
  });

test('an attempt that has ended takes no further step, and ignores a late error', async () => {
  const attempt = createAttempt();

  attempt.restart('networkChanged');
  await attempt.fail(new Error('late'));

  assert.equal((await attempt.ended).type, 'restart');
  assert.throws(() => attempt.enter('writing'), /cancelled/);
});

test('a failure during a write ends the attempt after it', async () => {
  const attempt = createAttempt();
  const error = new Error('the checkpoint has failed');

  await attempt.withoutInterruption(async () => {
    await attempt.fail(error);
    assert.equal(attempt.signal.aborted, false);
  });

  assert.deepEqual(await attempt.ended, { type: 'failed', error });
});

test('a cancellation does not wait for a write', async () => {
  const attempt = createAttempt();

  await attempt.withoutInterruption(async () => {
    attempt.restart('networkChanged');
    attempt.end({ type: 'cancelled' });
    assert.equal(attempt.signal.aborted, true);
  });

  assert.deepEqual(await attempt.ended, { type: 'cancelled' });
});
