// Copies arguments from the app by PouchDB's rules, so that a value means the same to the plugin as
// to PouchDB. See `clone` and `isPlainObject` in pouchdb-utils.
import { getProperty, isArray, isRecord } from './guards.ts';

/**
 * Returns a deep copy of arrays and plain objects. Properties that are `undefined` are left out,
 * and a valid `Date` becomes its ISO string. Instances of other classes are not copied.
 */
export function clone<Value>(value: Value): Value;
export function clone(value: unknown): unknown {
  if (isArray(value)) return Array.from(value, clone);
  if (value instanceof Date && Number.isFinite(value.getTime())) return value.toISOString();
  if (!isPlainObject(value)) return value;
  const entries = Object.entries(withoutUndefined(value));
  return Object.fromEntries(entries.map(([name, property]) => [name, clone(property)]));
}

/** Returns a shallow copy without the properties that are `undefined`. */
export function withoutUndefined<Value extends object>(value: Value): Partial<Value>;
export function withoutUndefined(value: object): object {
  return Object.fromEntries(Object.entries(value).filter(([, property]) => property !== undefined));
}

/** Also true for the plain objects of another realm, such as an iframe or a Jest test. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (!isRecord(value)) return false;
  const prototype = Reflect.getPrototypeOf(value);
  if (prototype === null) return true;
  const constructor = getProperty(prototype, 'constructor');
  return typeof constructor === 'function' && String(constructor) === String(Object);
}
