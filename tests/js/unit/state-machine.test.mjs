// The replication's state machine, played through random lives: answers in any order, late ones
// to attempts that are over included, failures, refusals and cancels at any moment. A plain model
// beside it holds what was written, and every checkpoint to that.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { create, step } from '../../../js/replication/state-machine.js';
import { propertySettings } from '../../support/property-settings.mjs';

const ROWS = 12;

/** One life. What happens next is drawn from `draws`; when they are used up, all goes well. */
class Life {
  /** @param {{ live: boolean, retry: boolean, draws: number[] }} given */
  constructor({ live, retry, draws }) {
    this.machine = create({ live, retry });
    this.draws = draws;
    /** Rows that are there already; the others come while it lives. */
    this.available = live ? 5 : ROWS;
    this.present = new Set();
    this.checkpoint = 0;
    /** Where the back end of each attempt reads on. @type {Map<number, number>} */
    this.cursors = new Map();
    /** What is left of its batch. @type {Map<number, { _id: string }[]>} */
    this.rests = new Map();
    /** @type {{ ask: string, value: any, attempt: number }[]} */
    this.asked = [];
    /** @type {{ tell: string, value: any }[]} */
    this.events = [];
    this.failures = 0;
    /** The attempt in which something could not be had. */
    this.owed = 0;
  }

  /** @param {number} choices */
  draw(choices) {
    return (this.draws.pop() ?? 0) % choices;
  }

  /** @param {any} input */
  handle(input) {
    const before = this.machine;
    const [machine, outputs] = step(before, input);
    this.machine = machine;
    if (before.state === 'ended') assert.deepEqual(outputs, [], 'nothing after the end');
    for (const output of outputs) {
      if (this.machine !== machine) return;
      if ('ask' in output) {
        this.asked.push({ ask: output.ask, value: output.value, attempt: machine.attempt });
      } else {
        this.events.push({ tell: output.tell, value: output.value });
        // A listener cancels.
        if (this.draw(60) === 59) this.handle({ type: 'cancel' });
      }
    }
  }

  live() {
    this.handle({ type: 'begin' });
    for (let steps = 0; steps < 2_000; steps++) {
      if (this.draws.length === 0 && this.available < ROWS) this.available = ROWS;
      const { state, live } = this.machine;
      if (state === 'ended') return;
      const ready = this.asked.filter((each) => this.isReady(each));
      if (live && ready.length === 0 && this.draws.length === 0) return;
      assert.ok(ready.length > 0 || this.available < ROWS, `it stands still, ${state}`);
      if (this.draw(40) === 39) this.handle({ type: 'cancel' });
      else if (this.draw(5) === 4) this.available = Math.min(ROWS, this.available + 1);
      else if (ready.length > 0) this.answer(ready[this.draw(ready.length)]);
    }
    assert.fail('it does not end');
  }

  /** A read that waits at the feed's end has no answer yet. @param {any} asked */
  isReady({ ask, value, attempt }) {
    return ask !== 'read' || !value.wait || (this.cursors.get(attempt) ?? 0) < this.available;
  }

  /** @param {{ ask: string, value: any, attempt: number }} asked */
  answer(asked) {
    this.asked.splice(this.asked.indexOf(asked), 1);
    const { ask, value, attempt } = asked;
    // A write has an answer in any case.
    const fails = !['told', 'rest', 'write'].includes(ask) && this.draw(12) === 11;
    // What fails may have worked all the same.
    if (fails && this.draw(2) === 0) return this.fail(attempt);
    const answer = this[/** @type {'start'} */ (ask)](value, attempt);
    if (fails) return this.fail(attempt);
    this.handle(ask === 'rest' ? answer : { ...answer, attempt });
  }

  /** @param {number} attempt */
  fail(attempt) {
    this.failures += 1;
    this.handle({
      type: this.draw(10) === 9 ? 'restart' : 'failed',
      error: new Error('weather'),
      attempt,
    });
  }

  /** @param {any} _ @param {number} attempt */
  start(_, attempt) {
    this.cursors.set(attempt, this.checkpoint);
    return { type: 'begun', since: this.checkpoint };
  }

  /**
   * What could not be had stops nothing before the feed's end; there it is a failure.
   * @param {any} _ @param {number} attempt
   */
  read(_, attempt) {
    const from = this.cursors.get(attempt) ?? 0;
    if (from === this.available && this.owed === attempt)
      return { type: 'failed', error: new Error('one could not be had') };
    const to = Math.min(this.available, from + 1 + this.draw(4));
    this.cursors.set(attempt, to);
    const rows = Array.from({ length: to - from }, (__, at) => ({
      id: String(from + at + 1),
      seq: from + at + 1,
    }));
    return { type: 'page', page: { rows, last_seq: to, end: rows.length === 0 } };
  }

  /** @param {{ id: string }[]} rows @param {number} attempt */
  diff(rows, attempt) {
    const missing = rows
      .filter(({ id }) => !this.present.has(id))
      .map(({ id }) => [id, { missing: ['1-a'] }]);
    return { type: 'diffed', missing: Object.fromEntries(missing), held: this.owed === attempt };
  }

  /** @param {Record<string, any> | null} missing @param {number} attempt */
  fetch(missing, attempt) {
    const all = missing
      ? Object.keys(missing).map((_id) => ({ _id }))
      : (this.rests.get(attempt) ?? []);
    const docs = all.slice(0, this.draw(3) === 2 ? 1 : all.length);
    this.rests.set(attempt, all.slice(docs.length));
    const isShort = this.draw(10) === 9;
    if (isShort) this.owed = attempt;
    return {
      type: 'fetched',
      docs: isShort ? docs.slice(1) : docs,
      held: this.owed === attempt,
      more: docs.length < all.length,
    };
  }

  /** @param {{ _id: string }[]} docs @param {number} attempt */
  write(docs, attempt) {
    const refused = this.draw(10) === 9 ? docs.slice(0, 1) : [];
    if (refused.length > 0) this.owed = attempt;
    // The rest had no answer.
    const count = this.draw(10) === 9 ? this.draw(docs.length) : docs.length;
    const answered = docs.slice(0, count);
    for (const doc of answered) if (!refused.includes(doc)) this.present.add(doc._id);
    const results = refused
      .filter((doc) => answered.includes(doc))
      .map(({ _id }) => ({ id: _id, error: true, name: 'full' }));
    const failure = count < docs.length ? new Error('weather') : undefined;
    return { type: 'written', docs: answered, results, failure, held: this.owed === attempt };
  }

  /** @param {{ seq: number }} saved */
  save({ seq }) {
    for (let at = 1; at <= seq; at++)
      assert.ok(
        this.present.has(String(at)),
        `the checkpoint says ${seq}, and ${at} was not written`,
      );
    this.checkpoint = seq;
    return { type: 'saved' };
  }

  hold() {
    return { type: 'saved' };
  }

  told() {
    return { type: 'told' };
  }

  rest() {
    return { type: 'begin' };
  }
}

test('no life loses a row, stands still, or goes on after its end', () => {
  fc.assert(
    fc.property(
      fc.boolean(),
      fc.boolean(),
      fc.array(fc.nat(10_000), { maxLength: 400 }),
      (live, retry, draws) => {
        const life = new Life({ live, retry, draws });
        life.live();
        const ends = life.events.filter(({ tell }) => tell === 'complete' || tell === 'error');
        assert.equal(ends.length, life.machine.state === 'ended' ? 1 : 0);
        const [end] = ends;
        if (end?.value.status === 'complete' || !end)
          assert.equal(life.present.size, ROWS, 'everything is there');
        if (end?.tell === 'error') assert.equal(life.machine.retry, false);
        // What is written while it is cancelled is nobody's news.
        const told = life.events
          .filter(({ tell }) => tell === 'change')
          .flatMap(({ value }) => value.docs.map((/** @type {any} */ doc) => doc._id));
        if (end?.value.status !== 'cancelled')
          assert.deepEqual(new Set(told), life.present, 'every document is told');
      },
    ),
    propertySettings(2_000),
  );
});

test("an answer to an earlier attempt is nobody's", () => {
  const [first] = step(create({ retry: true }), { type: 'begin' });
  const [failed] = step(first, { type: 'failed', error: new Error('weather'), attempt: 1 });
  const [second] = step(failed, { type: 'begin' });
  assert.equal(second.attempt, 2);
  assert.deepEqual(step(second, { type: 'begun', since: 7, attempt: 1 }), [second, []]);
});
