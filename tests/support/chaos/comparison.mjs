// Compares the measures of one situation with those of the built-in replicator. The margins are what
// a user would notice. If the plugin exceeds one, fix the plugin.

import assert from 'node:assert/strict';
import { ACCEPTED_DIFFERENCES } from './accepted-differences.mjs';
import { REPORT_DELAY_MS } from './refused-documents.mjs';
import { hasServerFilter, PHOTO_BYTES } from './scenario.mjs';

/** @import { Measures } from './measurement.mjs' */
/** @import { Violation } from './oracle.mjs' */

const DELAY_MS = 5000;
const DELAY_FACTOR = 1.1;
const COST_FACTOR = 1.5;
/** Replaces both factors under a fault, where a smaller one is not worth a mechanism. */
const FAULT_FACTOR = 2;
const BASE64_PHOTO_BYTES = (PHOTO_BYTES * 4) / 3;

/** A cost may be a multiple of that of the built-in replicator, and this margin on top. */
const COSTS = [
  { kind: 'more-requests', measure: 'requests', margin: 20, isPerCall: true },
  { kind: 'more-failed-requests', measure: 'failedRequests', margin: 20, isPerCall: true },
  { kind: 'uploads-more', measure: 'uploadedBytes', margin: 50_000 },
  { kind: 'downloads-more', measure: 'downloadedBytes', margin: 50_000, growsWithFeed: true },
  { kind: 'searches-more', measure: 'searchedChanges', margin: 1000, growsWithFeed: true },
  { kind: 'more-local-operations', measure: 'localOperations', margin: 2000, isPerCall: true },
];

/**
 * The highest value that a measure of the plugin may have.
 *
 * @typedef {{ kind: string, measure: string, limit: number }} Limit
 */

/**
 * Returns the respects in which the plugin has done noticeably worse.
 *
 * @param {Measures} plugin
 * @param {Measures} builtin
 * @param {any} scenario
 * @returns {Violation[]}
 */
export function compare(plugin, builtin, scenario) {
  const limits = getFailureLimits(plugin, builtin, scenario);
  // Whoever stops halfway has lower costs, and other data.
  const haveFinished = plugin.missingIds.length === 0 && builtin.missingIds.length === 0;
  if (haveFinished)
    limits.push(
      ...getTimeLimits(plugin, builtin, scenario),
      ...getCostLimits(plugin, builtin, scenario),
    );
  const isExceeded = ({ kind, measure, limit }) =>
    plugin[measure] > limit + getAllowance({ scenario, respect: kind, plugin, builtin });
  const exceeded = limits.filter(isExceeded).map(({ kind, measure }) => ({
    kind,
    detail: `${measure} is ${plugin[measure]}, and ${builtin[measure]} with the built-in replicator`,
  }));
  return [...compareData(plugin, builtin), ...exceeded];
}

/**
 * @param {Measures} plugin
 * @param {Measures} builtin
 * @returns {Violation[]}
 */
function compareData(plugin, builtin) {
  if (builtin.missingIds.length > 0) return [];
  const otherLeaves = [
    ...subtract(plugin.finalData, builtin.finalData).map((key) => `also ${key}`),
    ...subtract(builtin.finalData, plugin.finalData).map((key) => `no ${key}`),
  ];
  const differences = {
    'does-not-finish': plugin.missingIds,
    'different-data': plugin.missingIds.length === 0 ? otherLeaves : [],
    'shows-other-state': subtract(plugin.states, builtin.states),
  };
  return Object.entries(differences)
    .filter(([, items]) => items.length > 0)
    .map(([kind, items]) => ({ kind, detail: `${items[0]} (${items.length} in total)` }));
}

/**
 * @param {Measures} plugin
 * @param {Measures} builtin
 * @param {any} scenario
 * @returns {Limit[]}
 */
function getFailureLimits(plugin, builtin, scenario) {
  const limits = [
    { kind: 'crashes-server', measure: 'serverCrashes', limit: builtin.serverCrashes },
  ];
  if (
    builtin.failedCalls === 0 &&
    builtin.missingIds.length === 0 &&
    !hasEscapedFault(plugin, builtin, scenario)
  )
    limits.push({ kind: 'fails', measure: 'failedCalls', limit: 0 });
  // A request for the upload records may fail after all documents have arrived.
  const wasFinished =
    plugin.missingIds.length <= builtin.missingIds.length &&
    (plugin.lastMs ?? 0) < plugin.silentSinceMs;
  if (builtin.toldMs !== undefined && !wasFinished) {
    // The response that reveals the failure may be the last of several.
    const limit = Math.max(REPORT_DELAY_MS, builtin.silentMs) + scenario.deployment.roundTripMs;
    limits.push({ kind: 'tells-later', measure: 'silentMs', limit });
  }
  return limits;
}

/**
 * @param {Measures} plugin
 * @param {Measures} builtin
 * @param {any} scenario
 * @returns {Limit[]}
 */
function getTimeLimits(plugin, builtin, scenario) {
  const { maxBackoffMs } = scenario.steps.findLast(({ type }) => type === 'replicate');
  // It is chance how much of a backoff remains when a fault ends.
  const marginMs = hasMetFault(plugin) ? Math.max(DELAY_MS, maxBackoffMs) : DELAY_MS;
  const factor = hasMetFault(plugin) ? FAULT_FACTOR : DELAY_FACTOR;
  const arrivals = [
    { kind: 'first-document-later', measure: 'firstPushMs' },
    { kind: 'first-document-later', measure: 'firstPullMs' },
    { kind: 'last-document-later', measure: 'lastMs' },
    { kind: 'deletion-later', measure: 'deletionMs' },
  ];
  const isComparable = ({ measure }) =>
    !(
      plugin.faultMs < plugin[measure] &&
      hasEscapedFault(plugin, builtin, scenario, builtin[measure])
    );
  const toLimit = (builtinMs) => builtinMs * factor + marginMs + getPauseMs(scenario, builtinMs);
  return [
    ...arrivals
      .filter(isComparable)
      .map((each) => ({ ...each, limit: toLimit(builtin[each.measure]) })),
    ...['pushResumeMs', 'pullResumeMs'].map((measure) => ({
      kind: 'resumes-later',
      measure,
      limit: builtin[measure] * factor + marginMs,
    })),
  ];
}

/**
 * @param {Measures} plugin
 * @param {Measures} builtin
 * @param {any} scenario
 * @returns {Limit[]}
 */
function getCostLimits(plugin, builtin, scenario) {
  if (hasMetFault(plugin) && hasEscapedFault(plugin, builtin, scenario)) return [];
  const factor = hasMetFault(plugin) ? FAULT_FACTOR : COST_FACTOR;
  // The app repeats a one-shot call while work is left, so whoever ends sooner is called more often.
  const callRatio = Math.max(1, plugin.calls / builtin.calls);
  // Each further call also reads the rows that the previous one has uploaded.
  const isCalledAgain = plugin.calls - plugin.failedCalls > builtin.calls - builtin.failedCalls;
  // Without a filter, the server sends each row that it reads, so the bytes cover that.
  const isComparable = ({ measure, growsWithFeed = false }) =>
    !(growsWithFeed && isCalledAgain) &&
    (measure !== 'searchedChanges' || scenario.steps.some(hasServerFilter));
  const costs = COSTS.filter(isComparable);
  return costs.map(({ kind, measure, margin, isPerCall }) => {
    const expected = builtin[measure] * (isPerCall ? callRatio : 1);
    const lost = getCancelledBytes(scenario, measure);
    return { kind, measure, limit: expected * factor + margin + lost };
  });
}

/**
 * A few milliseconds decide whether a photo is complete before `cancel()`, or is transferred again.
 *
 * @param {any} scenario
 * @param {string} measure
 */
function getCancelledBytes({ steps }, measure) {
  const addsPhoto = ({ type, writer, photoBytes }) =>
    (photoBytes || type === 'rename') &&
    measure === (writer === 'server' ? 'downloadedBytes' : 'uploadedBytes');
  return steps.some(isCancel) && steps.some(addsPhoto) ? BASE64_PHOTO_BYTES : 0;
}

/** @param {Measures} measures */
function hasMetFault({ faultMs }) {
  return faultMs !== undefined;
}

/** @param {any} step */
function isCancel({ type }) {
  return type === 'cancel';
}

/**
 * Returns the time between `cancel()` and the next call, if an event was before that call. PouchDB
 * finishes its upload after `cancel()`, whereas the plugin aborts it.
 *
 * @param {any} scenario
 * @param {number} eventMs
 */
function getPauseMs({ steps }, eventMs) {
  const measured = steps.slice(steps.findIndex(({ type }) => type === 'measure') + 1);
  const getStartMs = (index) =>
    measured.slice(0, index + 1).reduce((sum, { delayMs = 0 }) => sum + delayMs, 0);
  const cancelIndex = measured.findIndex(isCancel);
  const callIndex = measured.findIndex(
    ({ type }, index) => index > cancelIndex && type === 'replicate',
  );
  if (cancelIndex < 0 || eventMs > getStartMs(callIndex)) return 0;
  return getStartMs(callIndex) - getStartMs(cancelIndex);
}

/**
 * Returns whether a fault has begun during the sync, and has not affected the built-in replicator
 * until the given time. A few milliseconds can decide that, and such a run is no measure for one that
 * was affected.
 *
 * @param {Measures} plugin
 * @param {Measures} builtin
 * @param {any} scenario
 * @param {number} [untilMs]
 */
function hasEscapedFault(plugin, builtin, { steps }, untilMs = Infinity) {
  const measured = steps.slice(steps.findIndex(({ type }) => type === 'measure'));
  const duringSync = measured.slice(measured.findIndex(({ type }) => type === 'replicate'));
  if (!duringSync.some(({ durationMs }) => durationMs)) return false;
  return !(builtin.faultMs < untilMs) || (plugin.wasFailedByServer && !builtin.wasFailedByServer);
}

/** @param {import('./accepted-differences.mjs').Case} input */
function getAllowance(input) {
  const differences = ACCEPTED_DIFFERENCES.filter(({ respects }) =>
    respects.includes(input.respect),
  );
  const allowance = differences.reduce((sum, each) => sum + each.getAllowance(input), 0);
  // No measure exceeds NaN, which would excuse everything.
  assert.ok(allowance >= 0, `The allowance for ${input.respect} is ${allowance}`);
  return allowance;
}

/**
 * @param {string[]} items
 * @param {string[]} others
 */
function subtract(items, others) {
  const excluded = new Set(others);
  return items.filter((item) => !excluded.has(item));
}
