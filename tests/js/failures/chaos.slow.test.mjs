// Runs the first few seeds of the chaos test, which compares the plugin with the built-in replicator
// in generated situations. Use `npm run chaos` to run more seeds or to replay a failure.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { describeFailure, Simulator } from '../../support/chaos/index.mjs';
import { forceRoute } from '../../support/chaos/scenario.mjs';
import { generateScenario, getKinds } from '../../support/chaos/seeds.mjs';

const LAST_SEED = 10;

const simulator = new Simulator();
after(() => simulator.close());

for (let seed = 1; seed <= LAST_SEED; seed++) {
  for (const kind of getKinds(seed)) {
    test(`does no worse than the built-in replicator in the ${kind} of seed ${seed}`, async () => {
      const { violations } = await simulator.run(await generateScenario(seed, kind));

      const args = ['--seed', String(seed), '--kind', kind];
      assert.ok(violations.length === 0, describeFailure(violations, args));
    });
  }
}

const SEEDS_BY_SITUATION = {
  'a pull restarts while a document fails': 432,
  '`cancel()` meets a checkpoint that is held': 261,
  'the feed fails after less than a batch': 313,
  'the user types while the records of uploads have a gap': 642,
  'a one-shot sync ends with an edit while those records have a gap': 389,
  'calls keep failing between their two checkpoints': 208,
  '`cancel()` interrupts the identification of the server': 1331,
  '`first` selects a document whose conflict is resolved': 1626,
  'a slow filter streams the rows of a live feed': 1532,
  'a slow filter meets the plain route': 1981,
  'the connections of all diffs break': 969,
  'an outage meets ten diffs': 1666,
  'the user types beyond a fault, and deletes a note': 383,
  'the user renames a file that a one-shot push has listed': 595,
  'the diff of a pulled note fails with only one checkpoint': 353,
  'a note replaces another at a quota': 134,
  'deletions precede a photo that is too large': 16,
  'a note is saved and deleted behind a photo that is too large': 531,
  'a file moves to a document that is too large': 362,
  'the download of a renamed file fails': 511,
  'one call deletes a file and saves its copy': 97,
  'an outbox is busy throughout a one-shot push': 19,
  'a firewall answers uploads with a web page': 243,
  'both sides write during the downtime of a restore': 157,
  'a restore with downtime meets slow local writes': 166,
  'maintenance begins before a new device has identified the server': 101,
  'one call renames a file after only the plugin has caught up': 82,
  'a gateway that fails all uploads while photos wait': 512,
  'uploads of photos whose responses are lost': 577,
  'a rate limit for `_bulk_get` alone': 1073,
  'diffs that keep breaking, without `retry`': 1524,
  'a refused note behind photos': 1544,
  'a captive portal for the uploads of a plain push': 1662,
  'a new device cannot read the checkpoint of the server': 1568,
  'express-pouchdb asks for a pause': 1386,
  'the uploads of a plain sync break while its pull searches the feed': 1302,
  'each attempt of a plain push fails with the same notes': 1112,
};

for (const [situation, seed] of Object.entries(SEEDS_BY_SITUATION)) {
  test(`does no worse than the built-in replicator if ${situation}`, async () => {
    const { violations } = await simulator.run(await generateScenario(seed, 'situation'));

    const args = ['--seed', String(seed), '--kind', 'situation'];
    assert.ok(violations.length === 0, describeFailure(violations, args));
  });
}

test('finds nothing when it compares the built-in replicator with itself', async (t) => {
  const control = new Simulator({ control: true });
  t.after(() => control.close());

  for (let seed = 1; seed <= LAST_SEED; seed++) {
    const { violations, trace, builtin } = await control.run(
      await generateScenario(seed, 'situation'),
    );

    const args = ['--seed', String(seed), '--control'];
    assert.ok(violations.length === 0, describeFailure(violations, args));
    assert.notDeepEqual(trace, builtin.trace);
  }
});

test('replays a situation with the same measures', async () => {
  const scenario = await generateScenario(9, 'situation');

  const firstRun = await simulator.run(scenario);
  const secondRun = await simulator.run(scenario);

  assert.ok(firstRun.measures.requests > 0);
  assert.deepEqual(secondRun.measures, firstRun.measures);
  assert.deepEqual(secondRun.builtin.measures, firstRun.builtin.measures);
});

for (const [obstacle, seed] of Object.entries({ 'a size limit': 5, 'a decoded path': 10 })) {
  test(`the plain route skips nothing while ${obstacle} stops it`, async () => {
    const scenario = forceRoute(await generateScenario(seed, 'soak'), 'plain');

    const { violations, trace } = await simulator.run(scenario);

    const args = ['--seed', String(seed), '--kind', 'soak', '--route', 'plain'];
    assert.ok(violations.length === 0, describeFailure(violations, args));
    assert.ok(trace.some((line) => line.includes('All obstacles are removed')));
  });
}

test('replays a scenario with the same requests at the same times', async () => {
  const scenario = await generateScenario(6, 'soak');

  const firstRun = await simulator.run(scenario);
  const secondRun = await simulator.run(scenario);

  assert.ok(firstRun.trace.length > scenario.steps.length);
  assert.deepEqual(secondRun.trace, firstRun.trace);
});

test('replays a scenario with compressed uploads in the same way', async () => {
  const scenario = await generateScenario(16, 'soak');

  const firstRun = await simulator.run(scenario);
  const secondRun = await simulator.run(scenario);

  assert.ok(firstRun.trace.some((line) => line.includes('gzip): 201')));
  assert.deepEqual(secondRun.trace, firstRun.trace);
});

test("replays a scenario in which the engine calls a browser's fetch in the same way", async () => {
  const app = { replicator: 'withWasm', isBrowser: true, writeMs: 1 };
  const attach = {
    type: 'attach',
    delayMs: 1,
    writer: 'server',
    names: ['front', 'back'],
    contentType: 'image/jpeg',
    bytes: 5000,
  };
  const scenario = {
    deployment: { shards: 2, roundTripMs: 20, bytesPerMs: 1000 },
    apps: [app, app],
    steps: ['note', 'visit', 'album'].map((id) => ({ ...attach, id })),
  };

  const firstRun = await simulator.run(scenario);
  const secondRun = await simulator.run(scenario);

  const engineRequests = firstRun.trace.filter((line) => line.includes('the engine fetches'));
  assert.ok(engineRequests.length > 0, 'the engine should call the global fetch with a Request');
  assert.ok(engineRequests.some((line) => line.includes('attachments=true')));
  assert.deepEqual(secondRun.trace, firstRun.trace);
});
