// Turns a seed into scenarios, and shrinks them.

import fc from 'fast-check';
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
export function generateScenario(seed, kind) {
  return fc.sample(ARBITRARIES[kind], parametersFor(seed))[0];
}

/**
 * Returns a minimal version of a seed's scenario that still fails.
 *
 * @param {number} seed
 * @param {string} kind
 * @param {(scenario: any) => Promise<boolean>} fails
 */
export async function shrink(seed, kind, fails) {
  const property = fc.asyncProperty(ARBITRARIES[kind], async (each) => !(await fails(each)));
  const { counterexample } = await fc.check(property, parametersFor(seed));
  return counterexample[0];
}

/**
 * Returns the fast-check parameters that generate exactly one scenario.
 *
 * @param {number} seed
 */
function parametersFor(seed) {
  return { seed, numRuns: 1, unbiased: true };
}
