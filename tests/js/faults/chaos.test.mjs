// The first seeds of the chaos test. `npm run chaos` runs more, and replays a failure.
// @isolated: the runner starts it with several ranges of seeds.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { describeFailure, Simulator } from '../../support/chaos/index.mjs';
import { generateScenario } from '../../support/chaos/scenario.mjs';

const FIRST_SEED = Number(process.env.CHAOS_FROM ?? 1);
const LAST_SEED = Number(process.env.CHAOS_TO ?? 6);

const simulator = new Simulator();
after(() => simulator.close());

for (let seed = FIRST_SEED; seed <= LAST_SEED; seed++) {
  test(`never worse than stock: seed ${seed}`, async () => {
    const { violations } = await simulator.run(generateScenario(seed));
    assert.ok(violations.length === 0, describeFailure(violations, ['--seed', String(seed)]));
  });
}

test('a scenario replays with the same requests at the same times', async () => {
  const scenario = generateScenario(2);
  const first = await simulator.run(scenario);
  const second = await simulator.run(scenario);
  assert.ok(first.trace.length > scenario.steps.length);
  assert.deepEqual(second.trace, first.trace);
});
