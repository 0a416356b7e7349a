// What situations.mjs and soaks.mjs generate. A scenario is plain JSON: a `deployment` (the
// configuration of the server and its gateway), the `apps` and `wrappers` of the devices, and a
// list of `steps`. Times are in simulated milliseconds, and sizes are in bytes.
//
// The first value of every choice is the simplest, because fast-check shrinks toward it.

import * as fc from 'fast-check';
import { Wrapper } from './wrappers.mjs';

/** One name is a prefix of the other, to catch state that is looked up by URL prefix. */
export const DATABASE_NAMES = ['notes', 'notes-1'];

/** Just large enough for `filesLast` to skip it. */
export const PHOTO_BYTES = 270_000;

/** With `hasQuota`, a deployment allows only one document whose ID starts with this. */
export const QUOTA_PREFIX = 'slot-';

/** @param {...[weight: number, arbitrary: fc.Arbitrary<any>]} choices */
export function weighted(...choices) {
  return fc.oneof(
    { withCrossShrink: true },
    ...choices.map(([weight, arbitrary]) => ({ weight, arbitrary })),
  );
}

/**
 * Generates one of the values with the given probability, and `undefined` otherwise.
 *
 * @param {number} percent
 * @param {...any} values
 */
export function optional(percent, ...values) {
  return weighted([100 - percent, fc.constant(undefined)], [percent, fc.constantFrom(...values)]);
}

/**
 * Changes every app of a scenario, including those that its steps launch.
 *
 * @param {any} scenario
 * @param {(config: any, deviceIndex: number) => any} configure
 */
export function configureApps({ apps, steps, ...rest }, configure) {
  return {
    ...rest,
    apps: apps.map(configure),
    steps: steps.map((each) =>
      each.app ? { ...each, app: configure(each.app, each.device) } : each,
    ),
  };
}

/**
 * Returns a scenario in which every app has the plugin, and takes the given route.
 *
 * @param {any} scenario
 * @param {string} route `planned` or `plain`.
 */
export function forceRoute(scenario, route) {
  const replicator = route === 'plain' ? 'withoutWasm' : 'withWasm';
  const allowsRoute = (kind) => route === 'plain' || !new Wrapper(kind).needsPlainRoute;
  const wrappers = scenario.wrappers?.map((kind) => (allowsRoute(kind) ? kind : null));
  return configureApps({ ...scenario, wrappers }, (config) => ({ ...config, replicator }));
}

/**
 * Returns a scenario in which no app observes the status, or sets `first` or `compressUploads`. So
 * the allowances for those do not apply either.
 *
 * @param {any} scenario
 */
export function withoutExtensions(scenario) {
  const steps = scenario.steps.map((step) =>
    step.observesStatus ? { ...step, observesStatus: false } : step,
  );
  return configureApps({ ...scenario, steps }, (config) => ({
    ...config,
    fastSync: { ...config.fastSync, first: undefined, compressUploads: undefined },
  }));
}

/**
 * Returns whether a scenario is a situation, which is compared with the built-in replicator.
 *
 * @param {any} scenario
 */
export function isSituation({ steps }) {
  return steps.some(({ type }) => type === 'measure');
}

/** @param {any} step */
export function hasServerFilter({ filter }) {
  return filter !== undefined && filter.kind !== 'function';
}
