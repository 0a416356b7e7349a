// A property test of the replication state machine. A simulation completes the machine's effects in
// random order, including those of attempts that have already ended, and injects failures, rejected
// documents and cancellations. It checks every checkpoint against the documents that were written.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { toChange } from '../../../../js/protocol/revisions.js';
import { createMachine, step } from '../../../../js/replication/state-machine.js';
import { propertySettings } from '../../../support/property-settings.mjs';

/** @import { ChangesPage } from '../../../../js/databases/common/changes-reader.js' */
/** @import { Doc } from '../../../../js/protocol/types.js' */
/** @import { Effect, Input, MachineState } from '../../../../js/replication/state-machine.js' */

/**
 * An effect that has started, and whose result the machine has not received yet.
 *
 * @typedef {object} PendingEffect
 * @property {Effect} effect
 * @property {MachineState} state The state that the machine returned together with the effect.
 */

/** The number of changes on the source. The change with sequence `n` has the ID `String(n)`. */
const CHANGE_COUNT = 12;

/** The number of changes that exist when a live replication starts. The others are added later. */
const INITIAL_LIVE_CHANGE_COUNT = 5;

/** A simulation that takes more steps than this is assumed to be in an endless loop. */
const MAX_STEPS = 2_000;

/** The effects that never result in `failed`. A write reports its failure as part of its result. */
const INFALLIBLE_EFFECTS = ['awaitListeners', 'backOff', 'write'];

const REV = '1-a';

/** Simulates the source, the target and the event listeners of one replication. */
class Simulation {
  /** @type {MachineState} */
  #state;
  #randomNumbers;
  #availableChangeCount;
  #checkpointSeq = 0;
  /** @type {Set<string>} */
  #writtenIds = new Set();
  /** @type {PendingEffect[]} */
  #pendingEffects = [];
  /** @type {Effect[]} */
  #observedEffects = [];
  /**
   * The sequence up to which each attempt has read the changes feed.
   *
   * @type {Map<number, number>}
   */
  #feedSeqByAttempt = new Map();
  /**
   * The documents of each attempt's current batch that have not been fetched yet.
   *
   * @type {Map<number, Doc[]>}
   */
  #unfetchedDocsByAttempt = new Map();
  /**
   * The attempts in which a document could not be fetched or written.
   *
   * @type {Set<number>}
   */
  #blockedAttempts = new Set();

  /**
   * @param {object} options
   * @param {boolean} options.isLive
   * @param {boolean} options.retries
   * @param {number[]} options.randomNumbers Determines all random choices. Once the numbers are used
   *   up, no more faults occur.
   */
  constructor({ isLive, retries, randomNumbers }) {
    this.#state = createMachine({ isLive, retries });
    this.#randomNumbers = [...randomNumbers];
    this.#availableChangeCount = isLive ? INITIAL_LIVE_CHANGE_COUNT : CHANGE_COUNT;
  }

  /**
   * Runs until the replication ends or, if it is live, until it has caught up with the last change.
   *
   * @returns `observedEffects` lists the `emit`, `complete` and `fail` effects in order.
   */
  run() {
    this.#dispatch({ type: 'start' });
    for (let stepCount = 0; this.#advance(); stepCount++) {
      assert.ok(stepCount < MAX_STEPS, 'the replication does not terminate');
    }
    return {
      hasEnded: this.#state.phase.name === 'ended',
      observedEffects: this.#observedEffects,
      writtenIds: this.#writtenIds,
    };
  }

  /** Performs one random action. Returns false if the simulation is finished. */
  #advance() {
    const { phase, attempt } = this.#state;
    if (phase.name === 'ended') return false;
    assert.ok(
      this.#pendingEffects.some(({ state }) => state.attempt === attempt),
      `the machine is stuck in the phase "${phase.name}"`,
    );
    if (this.#randomNumbers.length === 0) this.#availableChangeCount = CHANGE_COUNT;
    const readyEffects = this.#pendingEffects.filter((pending) => this.#canComplete(pending));
    if (readyEffects.length === 0 && this.#availableChangeCount === CHANGE_COUNT) return false;

    if (this.#oneIn(40)) {
      this.#dispatch({ type: 'cancel' });
    } else if (this.#oneIn(5)) {
      this.#availableChangeCount = Math.min(CHANGE_COUNT, this.#availableChangeCount + 1);
    } else if (readyEffects.length > 0) {
      this.#complete(readyEffects[this.#randomBelow(readyEffects.length)]);
    }
    return true;
  }

  /** @param {number} limit */
  #randomBelow(limit) {
    return (this.#randomNumbers.pop() ?? 0) % limit;
  }

  /**
   * Returns true with a probability of `1 / odds`, and false once the random numbers are used up.
   *
   * @param {number} odds
   */
  #oneIn(odds) {
    return this.#randomBelow(odds) === odds - 1;
  }

  /** @param {Input} input */
  #dispatch(input) {
    const hadEnded = this.#state.phase.name === 'ended';
    const [state, effects] = step(this.#state, input);
    this.#state = state;
    if (hadEnded) assert.deepEqual(effects, [], 'there are no effects after the end');
    for (const effect of effects) {
      // If a listener has cancelled the replication, the remaining effects are obsolete.
      if (this.#state !== state) return;
      if (['emit', 'complete', 'fail'].includes(effect.type)) {
        this.#observedEffects.push(effect);
        if (this.#oneIn(60)) this.#dispatch({ type: 'cancel' });
      } else {
        this.#pendingEffects.push({ effect, state });
      }
    }
  }

  /**
   * Returns false for a live read that has to wait for a new change.
   *
   * @param {PendingEffect} pending
   */
  #canComplete({ effect, state }) {
    const isLiveRead = effect.type === 'read' && effect.isCaughtUp;
    if (!isLiveRead || this.#blockedAttempts.has(state.attempt)) return true;
    return this.#feedSeqByAttempt.get(state.attempt) < this.#availableChangeCount;
  }

  /** @param {PendingEffect} pending */
  #complete(pending) {
    this.#pendingEffects.splice(this.#pendingEffects.indexOf(pending), 1);
    const { attempt } = pending.state;
    const fails = !INFALLIBLE_EFFECTS.includes(pending.effect.type) && this.#oneIn(12);
    if (!fails) {
      this.#dispatch({ ...this.#runEffect(pending), attempt });
      return;
    }
    // An operation can take effect although it fails, for example if only its response is lost.
    if (this.#oneIn(2)) this.#runEffect(pending);
    if (this.#oneIn(10)) this.#dispatch({ type: 'restart', attempt });
    else this.#dispatch({ type: 'failed', error: new Error('network error'), attempt });
  }

  /**
   * @param {PendingEffect} pending
   * @returns {Input}
   */
  #runEffect({ effect, state: { attempt, phase } }) {
    const batch = 'batch' in phase ? phase.batch : undefined;
    switch (effect.type) {
      case 'startAttempt':
        this.#feedSeqByAttempt.set(attempt, this.#checkpointSeq);
        return { type: 'started', since: this.#checkpointSeq };
      case 'read':
        return this.#readPage(attempt);
      case 'diff':
        return this.#diffPage(batch.page, attempt);
      case 'fetch':
        return this.#fetchDocs(attempt);
      case 'write':
        return this.#writeDocs(effect.docs, attempt);
      case 'finishBatch':
        if (!batch.isCheckpointBlocked) this.#saveCheckpoint(Number(batch.page.lastSeq));
        return { type: 'batchFinished' };
      case 'awaitListeners':
        return { type: 'emitted' };
      case 'backOff':
        return { type: 'start' };
      default:
        throw new Error(`Unexpected effect: ${effect.type}`);
    }
  }

  /**
   * Reads up to four changes. If a document has failed, the attempt fails at the end of the feed.
   *
   * @param {number} attempt
   * @returns {Input}
   */
  #readPage(attempt) {
    const since = this.#feedSeqByAttempt.get(attempt);
    const isCheckpointBlocked = this.#blockedAttempts.has(attempt);
    if (isCheckpointBlocked && since === this.#availableChangeCount) {
      return { type: 'failed', error: new Error('a document could not be replicated') };
    }
    const lastSeq = Math.min(this.#availableChangeCount, since + 1 + this.#randomBelow(4));
    this.#feedSeqByAttempt.set(attempt, lastSeq);
    const changes = Array.from({ length: lastSeq - since }, (_, index) => {
      const seq = since + index + 1;
      return toChange({ id: String(seq), seq, changes: [{ rev: REV }] });
    });
    const page = { changes, lastSeq, pending: null, isEnd: changes.length === 0 };
    return { type: 'page', page, isCheckpointBlocked };
  }

  /**
   * @param {ChangesPage} page
   * @param {number} attempt
   * @returns {Input}
   */
  #diffPage({ changes }, attempt) {
    const missingIds = changes.map(({ id }) => id).filter((id) => !this.#writtenIds.has(id));
    const missingDocs = missingIds.map((id) => ({ _id: id, _rev: REV }));
    this.#unfetchedDocsByAttempt.set(attempt, missingDocs);
    return {
      type: 'diffed',
      missingCount: missingIds.length,
      isCheckpointBlocked: this.#blockedAttempts.has(attempt),
    };
  }

  /**
   * Fetches one or all of the batch's remaining documents. The first of them may fail.
   *
   * @param {number} attempt
   * @returns {Input}
   */
  #fetchDocs(attempt) {
    const unfetchedDocs = this.#unfetchedDocsByAttempt.get(attempt);
    const docs = unfetchedDocs.splice(0, this.#oneIn(3) ? 1 : unfetchedDocs.length);
    if (this.#oneIn(10)) {
      docs.shift();
      this.#blockedAttempts.add(attempt);
    }
    const isCheckpointBlocked = this.#blockedAttempts.has(attempt);
    return { type: 'fetched', docs, hasMore: unfetchedDocs.length > 0, isCheckpointBlocked };
  }

  /**
   * Writes documents. The target may reject the first one, and the write may fail partway through.
   *
   * @param {Doc[]} docs
   * @param {number} attempt
   * @returns {Input}
   */
  #writeDocs(docs, attempt) {
    const rejectedDoc = this.#oneIn(10) ? docs[0] : undefined;
    if (rejectedDoc) this.#blockedAttempts.add(attempt);
    const failsEarly = this.#oneIn(10);
    const processedDocs = failsEarly ? docs.slice(0, this.#randomBelow(docs.length)) : docs;
    const results = [];
    for (const doc of processedDocs) {
      if (doc === rejectedDoc) results.push({ id: doc._id, error: true, name: 'disk_full' });
      else this.#writtenIds.add(doc._id);
    }
    const fatalError = failsEarly ? new Error('network error') : undefined;
    return {
      type: 'written',
      result: { docs: processedDocs, results, fatalError },
      isCheckpointBlocked: this.#blockedAttempts.has(attempt),
    };
  }

  /** @param {number} checkpointSeq */
  #saveCheckpoint(checkpointSeq) {
    for (let seq = 1; seq <= checkpointSeq; seq++) {
      assert.ok(
        this.#writtenIds.has(String(seq)),
        `the checkpoint is at ${checkpointSeq}, but change ${seq} was not written`,
      );
    }
    this.#checkpointSeq = checkpointSeq;
  }
}

/**
 * Returns the IDs of the documents in all `change` events.
 *
 * @param {Effect[]} effects
 */
function collectChangedIds(effects) {
  const docs = effects.flatMap((effect) =>
    effect.type === 'emit' && effect.event.name === 'change' ? effect.event.info.docs : [],
  );
  return new Set(docs.map(({ _id }) => _id));
}

test('the state machine never loses a change, gets stuck, or continues after it has ended', () => {
  const optionsArbitrary = fc.record({
    isLive: fc.boolean(),
    retries: fc.boolean(),
    // Without `size`, fast-check generates at most about ten numbers, too few to reach a write.
    randomNumbers: fc.array(fc.nat(10_000), { maxLength: 400, size: 'max' }),
  });

  const property = fc.property(optionsArbitrary, (options) => {
    const { hasEnded, observedEffects, writtenIds } = new Simulation(options).run();

    const endEffects = observedEffects.filter(({ type }) => type !== 'emit');
    assert.equal(endEffects.length, hasEnded ? 1 : 0);
    assert.ok(hasEnded || options.isLive, 'a one-shot replication ends');
    const [endEffect] = endEffects;
    const status = endEffect?.type === 'complete' ? endEffect.result.status : undefined;
    if (!hasEnded || status === 'complete') {
      assert.equal(writtenIds.size, CHANGE_COUNT, 'every document is written');
    }
    if (endEffect?.type === 'fail') assert.equal(options.retries, false);
    // A write that completes after a cancellation does not emit a `change` event.
    if (status !== 'cancelled') assert.deepEqual(collectChangedIds(observedEffects), writtenIds);
  });

  fc.assert(property, propertySettings(2_000));
});

test('the state machine ignores a result that belongs to an earlier attempt', () => {
  const error = new Error('network error');
  const [firstAttempt] = step(createMachine({ retries: true }), { type: 'start' });
  const [backingOff] = step(firstAttempt, { type: 'failed', error, attempt: 1 });
  const [secondAttempt] = step(backingOff, { type: 'start' });
  assert.equal(secondAttempt.attempt, 2);

  const transition = step(secondAttempt, { type: 'started', since: 7, attempt: 1 });

  assert.deepEqual(transition, [secondAttempt, []]);
});
