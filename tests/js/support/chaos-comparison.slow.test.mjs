// Tests how the chaos test judges the measures of two runs, and that the docs list its exceptions.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ACCEPTED_DIFFERENCES } from '../../support/chaos/accepted-differences.mjs';
import { compare } from '../../support/chaos/comparison.mjs';

const BUILTIN = {
  missingIds: [],
  finalData: ['list@2-a'],
  states: ['server: list is 2-a'],
  failedCalls: 0,
  firstPushMs: 21_000,
  lastMs: 22_000,
  deletionMs: 21_000,
  calls: 1,
  faultMs: 100,
  wasFailedByServer: true,
  toldMs: 100,
  silentMs: 0,
  pushResumeMs: 500,
  requests: 40,
  failedRequests: 10,
  uploadedBytes: 10_000,
  downloadedBytes: 10_000,
  searchedChanges: 100,
  localOperations: 100,
  serverCrashes: 0,
};

const DATA_DIFFERENCES = {
  'does-not-finish': { missingIds: ['list'] },
  'different-data': { finalData: ['list@3-b'] },
  'shows-other-state': { states: ['server: list is deleted', ...BUILTIN.states] },
};

const OTHER_DIFFERENCES = {
  'crashes-server': { serverCrashes: 1 },
  fails: { failedCalls: 1 },
  'tells-later': { silentMs: 5100 },
  'resumes-later': { pushResumeMs: 6100 },
  'first-document-later': { firstPushMs: 47_100 },
  'last-document-later': { lastMs: 49_100 },
  'deletion-later': { deletionMs: 47_100 },
  'more-requests': { requests: 101 },
  'more-failed-requests': { failedRequests: 41 },
  'uploads-more': { uploadedBytes: 70_100 },
  'downloads-more': { downloadedBytes: 70_100 },
  'searches-more': { searchedChanges: 1201 },
  'more-local-operations': { localOperations: 2201 },
};

/**
 * @param {object} measures Those of the plugin that differ.
 * @param {string} [fault] It lasts for the first 20 s.
 */
function findViolations(measures, fault = 'internalError') {
  const scenario = {
    deployment: { roundTripMs: 20, bytesPerMs: 200 },
    apps: [{ fastSync: {} }],
    steps: [
      { type: 'measure' },
      { type: 'failRequests', fault, durationMs: 20_000 },
      { type: 'replicate', options: {}, filter: { kind: 'selector' }, maxBackoffMs: 4000 },
    ],
  };
  return compare({ ...BUILTIN, ...measures }, BUILTIN, scenario).map(({ kind }) => kind);
}

for (const [kind, measures] of Object.entries({ ...DATA_DIFFERENCES, ...OTHER_DIFFERENCES })) {
  test(`reports ${kind}`, () => {
    assert.deepEqual(findViolations(measures), [kind]);
  });
}

test('accepts twice the time and the costs, but only under a fault', () => {
  const doubled = { lastMs: 2 * BUILTIN.lastMs, requests: 100 };
  const withoutFault = { ...doubled, faultMs: undefined };

  assert.deepEqual(findViolations(doubled), []);
  assert.deepEqual(findViolations(withoutFault), ['last-document-later', 'more-requests']);
});

test('Retry-After excuses its own duration, and no silence', () => {
  assert.deepEqual(findViolations({ pushResumeMs: 30_000 }, 'maintenance'), []);
  assert.deepEqual(findViolations({ pushResumeMs: 40_000 }, 'maintenance'), ['resumes-later']);
  assert.deepEqual(findViolations({ silentMs: 30_000 }, 'maintenance'), ['tells-later']);
});

test('no accepted difference concerns data', () => {
  for (const respect of ACCEPTED_DIFFERENCES.flatMap(({ respects }) => respects))
    assert.ok(respect in OTHER_DIFFERENCES, respect);
});

test('docs/differences.md lists exactly the accepted differences', () => {
  const page = readFileSync(new URL('../../../docs/differences.md', import.meta.url), 'utf8');

  const [table] = page.split('| Difference | Reason |\n|---|---|\n')[1].split(/\n\n|\n$/);

  const rows = ACCEPTED_DIFFERENCES.map(
    ({ difference, reason }) => `| ${difference} | ${reason} |`,
  );
  assert.deepEqual(table.split('\n'), rows);
});
