// All timers of the plugin, and its support for zone.js.
//
// An Angular app with zone.js is only stable while no timer is pending in its zone. Hydration, the
// registration of a service worker and end-to-end tests wait for that. A live replication always
// has timers pending, so they run in the root zone. Everything else stays in the app's zone, where
// Angular notices what the app's listeners change. Code that awaits a timer continues in its own
// zone.
// See https://angular.dev/api/core/ApplicationRef#isStable

interface Zone {
  run<T>(callback: () => T): T;
}

export type Timer = ReturnType<typeof setTimeout>;

/** Like `setTimeout`. Stop it with `clearTimeout`. */
export function startTimeout(callback: () => void, delayMs: number): Timer {
  return runInZone(getZone('root'), () => setTimeout(callback, delayMs));
}

/** Like `setInterval`. Stop it with `clearInterval`. */
export function startInterval(callback: () => void, intervalMs: number): Timer {
  return runInZone(getZone('root'), () => setInterval(callback, intervalMs));
}

/** Returns a function that runs callbacks in the zone that is current now. */
export function captureZone(): <T>(callback: () => T) => T {
  const zone = getZone('current');
  return (callback) => runInZone(zone, callback);
}

function runInZone<T>(zone: Zone | undefined, callback: () => T): T {
  return zone && zone !== getZone('current') ? zone.run(callback) : callback();
}

/** Returns `undefined` without zone.js. */
function getZone(name: 'root' | 'current'): Zone | undefined {
  const zoneClass: unknown = Reflect.get(globalThis, 'Zone');
  const zone: unknown = typeof zoneClass === 'function' ? Reflect.get(zoneClass, name) : undefined;
  return isZone(zone) ? zone : undefined;
}

function isZone(value: unknown): value is Zone {
  return typeof value === 'object' && value !== null && 'run' in value;
}
