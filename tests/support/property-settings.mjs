// Settings of the property tests. The seed is fixed, so that a result depends only on the code.

/** `FC_SEED` selects other cases, or replays a failure. */
export const SEED = Number(process.env.FC_SEED ?? 1);
/** `FC_SCALE` multiplies the number of cases of every property. */
const SCALE = Number(process.env.FC_SCALE ?? 1);
/** Reports the input of a case that hangs. */
const CASE_TIMEOUT_MS = 60_000;

/**
 * Parameters for `fc.assert` and `fc.sample`.
 * @param {number} runs the number of cases in `npm test`
 */
export function propertySettings(runs) {
  return {
    seed: SEED,
    numRuns: Math.ceil(runs * SCALE),
    timeout: CASE_TIMEOUT_MS,
    includeErrorInReport: true,
  };
}
