// Type guards for values of unknown shape: parsed JSON, caught errors and arguments from the app.

/** True for any object, including arrays and errors. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

/** Like `Array.isArray`, but the elements are `unknown` instead of `any`. */
export function isArray(value: unknown): value is unknown[] {
  return Array.isArray(value);
}

export function isArrayOf<T>(value: unknown, isItem: (item: unknown) => item is T): value is T[] {
  return isArray(value) && value.every(isItem);
}

export function isString(value: unknown): value is string {
  return typeof value === 'string';
}

export function isNumber(value: unknown): value is number {
  return typeof value === 'number';
}

/** Returns `value[name]`, or `undefined` if `value` is not an object. */
export function getProperty(value: unknown, name: string): unknown {
  return isRecord(value) ? value[name] : undefined;
}

/** Returns `value[name]` if that is a string. */
export function getString(value: unknown, name: string): string | undefined {
  const property = getProperty(value, name);
  return isString(property) ? property : undefined;
}

/** Returns `value[name]` if that is a number. */
export function getNumber(value: unknown, name: string): number | undefined {
  const property = getProperty(value, name);
  return isNumber(property) ? property : undefined;
}

export function hasMethod(value: unknown, name: string): boolean {
  return typeof getProperty(value, name) === 'function';
}
