// Validates the options that both forms of `verify()` have.
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import type { VerifyOptions } from '../../public-types.ts';
import { hasMethod, isRecord } from '../../util/guards.ts';

/** @throws {TypeError} */
export function assertVerifyOptions(options: unknown): asserts options is VerifyOptions {
  if (!isRecord(options)) throw new TypeError('verify: the options must be an object');
  const { repair = false, onProgress, signal } = options;
  if (typeof repair !== 'boolean') throw new TypeError('verify: "repair" must be true or false');
  if (onProgress !== undefined && typeof onProgress !== 'function') {
    throw new TypeError('verify: "onProgress" must be a function');
  }
  if (signal !== undefined && !hasMethod(signal, 'addEventListener')) {
    throw new TypeError('verify: "signal" must be an AbortSignal');
  }
}

/** A repair has to respect filters and purges, of which only a local database keeps records. */
export function assertMayRepair(db: PouchInstance, { repair }: VerifyOptions): void {
  if (repair && db._remote)
    throw new TypeError(
      'verify: "repair" needs a local database; between two servers, replicate with "checkpoint: false"',
    );
}
