// Settings for the property tests. The seed is fixed by default, so that results are reproducible.

import * as fc from 'fast-check';

/** Set `FC_SEED` to generate different cases, or to replay a failure. */
export const SEED = Number(process.env.FC_SEED ?? 1);
/** Set `FC_SCALE` to multiply the number of cases of every property. */
const SCALE = Number(process.env.FC_SCALE ?? 1);
/** A case that takes longer fails, so that fast-check reports the input of a case that hangs. */
const CASE_TIMEOUT_MS = 60_000;

/**
 * Returns the parameters for `fc.assert` and `fc.sample`.
 *
 * @param {number} caseCount The number of cases to run without `FC_SCALE`.
 * @returns {fc.Parameters<any>}
 */
export function propertySettings(caseCount) {
  return {
    seed: SEED,
    numRuns: Math.ceil(caseCount * SCALE),
    noDefaultPlugins: true,
    plugins: [fc.timeout(CASE_TIMEOUT_MS), fc.defaultReporter({ includeErrorInReport: true })],
  };
}
