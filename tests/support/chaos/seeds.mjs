// Turns a seed into scenarios, and shrinks them.

import * as fc from 'fast-check';
import { situations } from './situations.mjs';
import { soaks } from './soaks.mjs';

/** @type {Record<string, fc.Arbitrary<any>>} */
const ARBITRARIES = { situation: situations, soak: soaks };
/** Only every nth seed has a soak scenario, which costs several times as much as a situation. */
const SOAK_INTERVAL = 8;

/**
 * Returns the kinds of scenarios that a seed runs by default.
 *
 * @param {number} seed
 */
export function getKinds(seed) {
  return seed % SOAK_INTERVAL === 0 ? ['situation', 'soak'] : ['situation'];
}

/**
 * @param {number} seed
 * @param {string} kind `situation` or `soak`.
 */
export async function generateScenario(seed, kind) {
  const [scenario] = await fc.sample(ARBITRARIES[kind], parametersFor(seed));
  return scenario;
}

/**
 * Returns a minimal version of a seed's scenario that still fails.
 *
 * @param {number} seed
 * @param {string} kind
 * @param {(scenario: any) => Promise<boolean>} fails
 */
export async function shrink(seed, kind, fails) {
  let smallest;
  const property = fc.property(ARBITRARIES[kind], async (scenario) => {
    const hasFailed = await fails(scenario);
    // Each failure is the starting point of the next step.
    if (hasFailed) smallest = scenario;
    return !hasFailed;
  });
  // Without the default reporter, `assert` resolves although the property fails.
  await fc.assert(property, { ...parametersFor(seed), noDefaultPlugins: true });
  return smallest;
}

/**
 * Returns the fast-check parameters that generate exactly one scenario.
 *
 * @param {number} seed
 */
function parametersFor(seed) {
  return { seed, numRuns: 1, plugins: [fc.unbiased()] };
}
