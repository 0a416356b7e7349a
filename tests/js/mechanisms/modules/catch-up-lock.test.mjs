// Tests when a waiting tab steals the catch-up lock, and when it may use the holder's checkpoint.
// tests/browser/catch-up-lock.slow.test.mjs covers the same module with real tabs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CatchUpLock } from '../../../../js/extensions/tabs/catch-up-lock.ts';
import { sleep } from '../../../../js/util/async.ts';
import '../../../support/virtual-time.mjs';

/** Long enough for many polls. */
const MINUTE_MS = 60_000;

/** Implements the exclusive locks of the Web Locks API, with `ifAvailable` or `steal`. */
class FakeLockManager {
  #holders = new Map();

  request(name, { steal }, callback) {
    const previous = this.#holders.get(name);
    if (previous && !steal) return Promise.resolve(callback(null));
    previous?.reject(new Error('stolen'));
    return new Promise((resolve, reject) => {
      const holder = { reject };
      this.#holders.set(name, holder);
      void callback({ name }).then(() => {
        if (this.#holders.get(name) === holder) this.#holders.delete(name);
        resolve(undefined);
      });
    });
  }
}

/** Delivers messages with timers, so that they take part in virtual time. */
class FakeBroadcastChannel {
  static #open = new Set();
  onmessage;

  constructor(name) {
    this.name = name;
    FakeBroadcastChannel.#open.add(this);
  }

  postMessage(data) {
    const open = FakeBroadcastChannel.#open;
    for (const other of open) {
      if (other === this || other.name !== this.name) continue;
      setTimeout(() => open.has(other) && other.onmessage?.({ data }));
    }
  }

  close() {
    FakeBroadcastChannel.#open.delete(this);
  }
}

Object.defineProperty(globalThis, 'navigator', { value: { locks: new FakeLockManager() } });
Object.defineProperty(globalThis, 'BroadcastChannel', { value: FakeBroadcastChannel });

/**
 * Starts a sync in a simulated tab. `outcomes` gets an entry for each direction that may proceed.
 *
 * @param {import('node:test').TestContext} t
 */
async function startTab(t, { advancing = ['pull', 'push'] } = {}) {
  /** @type {('pull' | 'push')[]} */
  const directions = ['pull', 'push'];
  const log = /** @type {any} */ ({ debug() {}, warn() {} });
  const lock = new CatchUpLock({
    name: t.name,
    directions,
    shareableDirections: directions,
    getProgress: () => ({
      progress: undefined,
      activity: Object.fromEntries(advancing.map((direction) => [direction, performance.now()])),
    }),
    onHolderProgress() {},
    onPoll() {},
    log,
  });
  const controllers = { pull: new AbortController(), push: new AbortController() };
  const outcomes = {};
  for (const direction of directions) {
    t.after(() => controllers[direction].abort());
    const wait = await lock.startAttempt(direction, controllers[direction].signal);
    if (!wait) outcomes[direction] = 'started';
    wait?.finished.then(
      (isCovered) => (outcomes[direction] = isCovered ? 'new checkpoint' : 'own checkpoint'),
      () => (outcomes[direction] = 'aborted'),
    );
  }
  const catchUp = () => {
    lock.markCaughtUp('push');
    lock.markCaughtUp('pull');
  };
  return { lock, controllers, outcomes, catchUp };
}

test('tabs wait as long as the holder advances, and then use its checkpoint', async (t) => {
  const holder = await startTab(t);
  const waiters = [await startTab(t), await startTab(t)];
  holder.lock.markCaughtUp('push');
  await sleep(MINUTE_MS);
  for (const { outcomes } of waiters) assert.deepEqual(outcomes, {});

  holder.lock.markCaughtUp('pull');
  await sleep(MINUTE_MS);
  for (const { outcomes } of waiters) {
    assert.deepEqual(outcomes, { pull: 'new checkpoint', push: 'new checkpoint' });
  }
});

test("only the push stops waiting if the holder's push does not advance", async (t) => {
  await startTab(t, { advancing: ['pull'] });
  const waiter = await startTab(t);
  await sleep(MINUTE_MS);
  assert.deepEqual(waiter.outcomes, { push: 'own checkpoint' });
});

test('a tab steals the lock from a holder whose pull does not advance', async (t) => {
  await startTab(t, { advancing: ['push'] });
  const waiter = await startTab(t);
  await sleep(MINUTE_MS);
  assert.deepEqual(waiter.outcomes, { pull: 'own checkpoint', push: 'own checkpoint' });
});

test("a tab does not use the checkpoint of the first holder's successor", async (t) => {
  const first = await startTab(t);
  const waiter = await startTab(t);
  await sleep(MINUTE_MS);
  first.controllers.pull.abort();
  await sleep(1);
  const second = await startTab(t);
  assert.equal(second.outcomes.pull, 'started');

  second.catchUp();
  await sleep(MINUTE_MS);
  assert.deepEqual(waiter.outcomes, { pull: 'own checkpoint', push: 'own checkpoint' });
});

test('a holder that fails and retries at once lets a waiting tab go first', async (t) => {
  const holder = await startTab(t);
  const waiter = await startTab(t);
  await sleep(MINUTE_MS);
  const retry = new AbortController();
  t.after(() => retry.abort());

  holder.controllers.pull.abort();
  await sleep(1);
  const wait = await holder.lock.startAttempt('pull', retry.signal);

  assert.notEqual(wait, undefined);
  assert.equal(waiter.outcomes.pull, 'own checkpoint');
});

for (const event of ['is denied', 'ends']) {
  test(`only the push stops waiting if the holder's push ${event}`, async (t) => {
    const holder = await startTab(t);
    const waiter = await startTab(t);
    if (event === 'ends') holder.controllers.push.abort();
    else holder.lock.markDenied('push');
    await sleep(MINUTE_MS);
    assert.deepEqual(waiter.outcomes, { push: 'own checkpoint' });
  });
}

test("a pull does not wait for the holder's push, even with a backlog", async (t) => {
  const holder = await startTab(t);
  const waiter = await startTab(t);
  holder.lock.markCaughtUp('pull');
  await sleep(MINUTE_MS);
  assert.deepEqual(waiter.outcomes, { pull: 'new checkpoint' });
  assert.equal(await waiter.lock.startBacklog(), true);
});

test('only one of the tabs that have caught up starts the next backlog', async (t) => {
  const holder = await startTab(t);
  const waiter = await startTab(t);
  holder.catchUp();
  await sleep(MINUTE_MS);
  assert.equal(await waiter.lock.startBacklog(), true);
  assert.equal(await holder.lock.startBacklog(), false);
});
