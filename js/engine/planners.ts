// Holds the planner of each remote database. It lives as long as the app's PouchDB instance, so all
// replications through that instance share what it has learned about the link.
import type { Clock, Engine } from '../../pkg/engine.js';
import { RestartRequiredError } from '../core/restarts.ts';
import { startTimeout } from '../platform/timers.ts';
import { getLoadedEngine } from './load-engine.ts';
import { onTrap } from './trap-guard.ts';

/** Without jobs, a planner refers to nothing but the clock, and the garbage collector frees it. */
const planners = new WeakMap<object, Engine>();

const clock: Clock = {
  setTimer(callback, delayMs) {
    const timer = startTimeout(() => {
      removeTrapListener();
      callback();
    }, delayMs);
    // A planner that has trapped cannot clear its timer, which would keep Node running.
    const removeTrapListener = onTrap(() => clearTimeout(timer));
    return () => {
      removeTrapListener();
      clearTimeout(timer);
    };
  },
};

/** @throws {RestartRequiredError} if the engine has trapped. */
export function plannerOf(database: object): Engine {
  const engineClass = getLoadedEngine();
  if (!engineClass) throw new RestartRequiredError('routeUnusable', 'the engine has trapped');
  const planner = planners.get(database) ?? new engineClass(clock, Math.random() * 2 ** 31);
  planners.set(database, planner);
  return planner;
}
