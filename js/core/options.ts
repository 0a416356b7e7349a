// Validation and defaults of the plugin's options. public-types.ts documents them.
import type { Options } from '../public-types.ts';
import { clone, withoutUndefined } from '../util/clone.ts';
import { hasMethod, isArray, isNumber, isRecord, isString } from '../util/guards.ts';

/**
 * Parallel requests for documents. Two keep the uplink and the downlink busy, while two wait for
 * the server. More would risk a lockout: if the password changes during a sync, each of them is a
 * failed login, and CouchDB 3.5 locks an account after five.
 */
export const DEFAULT_CONCURRENCY = 4;

/** Limit on prefetched documents: several batches of 1 MB, and still small enough for a phone. */
const DEFAULT_MAX_BUFFER_BYTES = 16 * 1024 * 1024;

/** Idle timeout of a request. Lets a live replication notice a dead connection within 30 s. */
export const DEFAULT_STALL_TIMEOUT_MS = 20_000;

/** The default `batch_size` of PouchDB's built-in replicator. */
export const BUILTIN_BATCH_SIZE = 100;

/** Returns the most documents that PouchDB's replicator would read at once, up to its default. */
export function builtinReadSize(batchSize: number | undefined): number {
  return Math.min(batchSize ?? BUILTIN_BATCH_SIZE, BUILTIN_BATCH_SIZE);
}

/** The default `batches_limit` of PouchDB's built-in replicator. */
const BUILTIN_BATCHES_LIMIT = 10;

/** Returns the number of changes in a batch if the app's options determine it. */
export function requestedBatchSize(options: {
  batch_size?: number;
  batches_limit?: number;
}): number | undefined {
  const { batch_size: batchSize, batches_limit: batchesLimit = BUILTIN_BATCHES_LIMIT } = options;
  // A batch of the plugin's own size would be larger than all that the app allows.
  return batchSize ?? (batchesLimit < BUILTIN_BATCHES_LIMIT ? BUILTIN_BATCH_SIZE : undefined);
}

export function maxBufferBytesOf(pluginOptions: Options): number {
  return pluginOptions.maxBufferBytes ?? DEFAULT_MAX_BUFFER_BYTES;
}

/** `setTimeout` fires at once for a longer delay. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

/** A day. Multiples of a longer `timeout` would exceed {@link MAX_TIMER_MS}. */
const MAX_APP_TIMEOUT_MS = 86_400_000;

/**
 * Returns how long a request may go without data, in milliseconds. An app sets PouchDB's `timeout`
 * for a slow gateway, so that extends the `stallTimeout` option, and never shortens it.
 */
export function stallTimeoutOf(
  options: Options,
  appTimeouts: (number | false | undefined)[],
): number {
  const extensions = appTimeouts.map((timeout) => Math.min(timeout || 0, MAX_APP_TIMEOUT_MS));
  return Math.max(options.stallTimeout ?? DEFAULT_STALL_TIMEOUT_MS, ...extensions);
}

interface OptionRule {
  isValid: (value: unknown) => boolean;
  /** Completes the sentence "The option must be ...". */
  expected: string;
}

const BOOLEAN_RULE: OptionRule = {
  isValid: (value) => typeof value === 'boolean',
  expected: 'true or false',
};

/** The rules for options that can be set for a single replication. */
const REPLICATION_RULES: Record<string, OptionRule> = {
  concurrency: {
    isValid: (value) => isIntegerInRange(value, 1, 6),
    expected: 'a whole number from 1 to 6',
  },
  maxBufferBytes: {
    isValid: (value) => isInRange(value, 65_536, Number.MAX_VALUE),
    expected: 'a number of bytes, 65536 or more',
  },
  stallTimeout: {
    isValid: (value) => isInRange(value, 1_000, MAX_TIMER_MS),
    expected: `a number of ms, from 1000 to ${MAX_TIMER_MS}`,
  },
  first: {
    isValid: isValidFirst,
    expected: '{ limit }, { doc_ids } or { selector, limit }',
  },
  filesLast: BOOLEAN_RULE,
  compressUploads: BOOLEAN_RULE,
  transparentFetch: BOOLEAN_RULE,
  logger: {
    isValid: (value) => hasMethod(value, 'debug') && hasMethod(value, 'warn'),
    expected: 'an object with the methods debug and warn, such as console',
  },
};

const PLUGIN_RULES: Record<string, OptionRule> = {
  ...REPLICATION_RULES,
  wasm: {
    isValid: (value) => isString(value) || isRecord(value),
    expected: 'bytes, a URL or a WebAssembly.Module',
  },
};

/**
 * Checks the argument of `fastSync.with()`, or the `fastSync` option of a replication.
 *
 * @throws {TypeError} if an option is unknown or invalid. The message says what is allowed.
 */
export function assertValidOptions(
  options: unknown,
  caller: 'fastSync.with' | 'fastSync',
): asserts options is Options {
  if (!isRecord(options) || isArray(options)) {
    throw new TypeError(`${caller}: expected an object of options, got ${describe(options)}`);
  }
  const rules = caller === 'fastSync.with' ? PLUGIN_RULES : REPLICATION_RULES;
  const names = Object.keys(rules);
  for (const [name, value] of Object.entries(options)) {
    const rule = names.includes(name) ? rules[name] : undefined;
    if (!rule) {
      throw new TypeError(
        `${caller}: unknown option "${name}"; the options are ${names.join(', ')}`,
      );
    }
    if (value !== undefined && !rule.isValid(value)) {
      throw new TypeError(`${caller}: "${name}" must be ${rule.expected}, got ${describe(value)}`);
    }
  }
}

/**
 * Combines the `fastSync` option of a replication with the options that the plugin was installed
 * with.
 *
 * @returns `undefined` if the option is `false`, which selects PouchDB's built-in replicator.
 * @throws {TypeError} if the option is invalid.
 */
export function resolveOptions(fastSync: unknown, defaults: Options): Options | undefined {
  if (fastSync === undefined || fastSync === true) return defaults;
  if (fastSync === false) return undefined;
  assertValidOptions(fastSync, 'fastSync');
  return { ...defaults, ...copyOptions(fastSync) };
}

/** Returns a copy that later changes by the app do not affect. `undefined` means "not set". */
export function copyOptions(options: Options): Options {
  return withoutUndefined({ ...options, first: clone(options.first) });
}

function isValidFirst(first: unknown): boolean {
  if (!isRecord(first)) return false;
  const { limit, doc_ids: docIds, selector, ...unknownKeys } = first;
  if (Object.keys(unknownKeys).length > 0) return false;
  if (!isArray(docIds ?? []) || !isRecord(docIds ?? selector ?? {})) return false;
  return limit === undefined ? Boolean(docIds ?? selector) : isIntegerInRange(limit, 1, Infinity);
}

function isInRange(value: unknown, min: number, max: number): boolean {
  return isNumber(value) && value >= min && value <= max;
}

function isIntegerInRange(value: unknown, min: number, max: number): boolean {
  return Number.isInteger(value) && isInRange(value, min, max);
}

function describe(value: unknown): string {
  if (isString(value)) return JSON.stringify(value);
  return isArray(value) ? 'an array' : String(value);
}
