// Decides whether downloaded attachment data may be stored.
//
// Data that does not match its stub is either damaged, or the stub describes other bytes: the
// server may store them compressed, or a proxy or the app's `fetch` may decrypt them. Unless the
// server confirms the former, a second download decides: damage does not recur in the same place.
import type { Log } from '../../../core/log.ts';
import {
  base64ToBytes,
  type BinaryData,
  byteLengthOf,
  concatBinary,
} from '../../../platform/binary.ts';
import { Md5 } from '../../../platform/md5.ts';
import type { PouchInstance } from '../../../pouchdb-internals/members.ts';
import type { Attachment } from '../../../protocol/types.ts';
import { whenSettled } from '../../../util/async.ts';

/** The downloads of one attachment: enough for a damaged one, and for two that agree. */
const MAX_DOWNLOADS = 3;

/** CouchDB's format. Other digests, such as Sync Gateway's `sha1-`, are not checked. */
const MD5_DIGEST = /^md5-[\w+/]{22}==$/;

/** The field of a stub that data contradicts. */
type Mismatch = 'length' | 'digest';

export interface ReceivedData {
  data: BinaryData;
  /** The digest of the data in CouchDB's format, if it was computed. */
  digest?: string;
  mismatch?: Mismatch;
  /** A proxy has altered the response to the attachment's GET, and would do so again. */
  isAlteredByProxy?: boolean;
}

/** The requests that can explain a mismatch. */
export interface MismatchChecks {
  /** Asks whether the server stores the attachment compressed. Never rejects. */
  isStoredEncoded: () => Promise<boolean>;
  downloadAgain: (previous: ReceivedData) => Promise<ReceivedData>;
}

const checkersByInstance = new WeakMap<PouchInstance, IntegrityChecker>();

/** Returns the checker that all downloads through the same PouchDB instance share. */
export function integrityCheckerOf({ pouch }: { pouch: PouchInstance }): IntegrityChecker {
  const checker = checkersByInstance.get(pouch) ?? new IntegrityChecker();
  checkersByInstance.set(pouch, checker);
  return checker;
}

/**
 * Remembers which mismatches are normal for a server, so that not every attachment is downloaded
 * twice. It does so for each content type, because that decides whether CouchDB compresses data.
 */
class IntegrityChecker {
  /** Keys from `keyOf`. A key is removed as soon as a download does not have that mismatch. */
  readonly #normalMismatches = new Set<string>();
  /** The comparisons that are running, by the same keys. */
  readonly #comparisons = new Map<string, Promise<void>>();

  /** Whether the data may be stored without a second download. */
  accepts(stub: Attachment, received: ReceivedData): boolean {
    if (received.mismatch) return this.#normalMismatches.has(keyOf(stub, received.mismatch));
    this.#recordMatch(stub, received);
    return true;
  }

  /**
   * Returns the data to store, or `undefined` if all downloads differ from the stub and each other.
   *
   * @throws The error of `downloadAgain`.
   */
  async selectIntact(
    stub: Attachment,
    first: ReceivedData,
    checks: MismatchChecks,
    log: Log,
  ): Promise<ReceivedData | undefined> {
    if (this.accepts(stub, first) || !first.mismatch) return first;
    const key = keyOf(stub, first.mismatch);
    const runningComparison = this.#comparisons.get(key);
    if (runningComparison) await runningComparison;
    if (this.#normalMismatches.has(key)) return first;

    const comparison = this.#resolveMismatch(stub, first, checks, log);
    this.#comparisons.set(key, whenSettled(comparison));
    try {
      return await comparison;
    } finally {
      this.#comparisons.delete(key);
    }
  }

  #recordMatch(stub: Attachment, { digest }: ReceivedData): void {
    if (digest === undefined) return;
    this.#normalMismatches.delete(keyOf(stub, 'length'));
    if (digest === stub.digest) this.#normalMismatches.delete(keyOf(stub, 'digest'));
  }

  async #resolveMismatch(
    stub: Attachment,
    first: ReceivedData,
    { isStoredEncoded, downloadAgain }: MismatchChecks,
    log: Log,
  ): Promise<ReceivedData | undefined> {
    if (first.mismatch === 'digest' && (await isStoredEncoded())) {
      this.#normalMismatches.add(keyOf(stub, 'digest'));
      return first;
    }
    log.warn('An attachment does not match its stub; downloading it again');
    const earlierDownloads: ReceivedData[] = [];
    let latest = first;
    while (latest.mismatch) {
      earlierDownloads.push(latest);
      if (earlierDownloads.length === MAX_DOWNLOADS) return undefined;
      latest = await downloadAgain(latest);
      const equal = earlierDownloads.find((earlier) => areEqual(earlier, latest));
      if (equal?.mismatch) {
        this.#normalMismatches.add(keyOf(stub, equal.mismatch));
        break;
      }
    }
    return latest;
  }
}

/** If the platform cannot read the data, only the lengths can be compared. */
function areEqual(a: ReceivedData, b: ReceivedData): boolean {
  return a.digest === b.digest && byteLengthOf(a.data) === byteLengthOf(b.data);
}

function keyOf({ content_type = '' }: Attachment, mismatch: Mismatch): string {
  const [mediaType] = content_type.split(';');
  return `${mismatch} ${mediaType}`;
}

/** A stub that can show whether data from any origin is its own. */
export type VerifiableStub = Attachment & { digest: string; length: number };

export function isVerifiable(stub: Attachment): stub is VerifiableStub {
  return MD5_DIGEST.test(stub.digest ?? '') && typeof stub.length === 'number';
}

/** Whether both digests are known and comparable, and differ. */
export function contradictsDigest(actual: string | undefined, expected = ''): boolean {
  return actual !== undefined && MD5_DIGEST.test(expected) && actual !== expected;
}

/**
 * Compares decoded data with its stub.
 *
 * @param isStoredEncoded - The server stores the data compressed. The stub's digest is then that of
 *   the compressed bytes, which cannot be reproduced.
 */
export function findMismatch(
  stub: Attachment,
  { byteLength, digest }: { byteLength: number; digest: string | undefined },
  isStoredEncoded: boolean,
): Mismatch | undefined {
  if (digest !== undefined && digest === stub.digest) return undefined;
  // If a client uploaded gzipped data, CouchDB reports the compressed size as `length` too.
  const hasDecodedLength = typeof stub.length === 'number' && stub.length !== stub.encoded_length;
  if (hasDecodedLength && byteLength !== stub.length) return 'length';
  return !isStoredEncoded && contradictsDigest(digest, stub.digest) ? 'digest' : undefined;
}

/**
 * Decodes the data of an attachment in a JSON response, and compares it with its stub.
 *
 * @param stub - Should include the fields that `att_encoding_info` adds.
 * @throws if the data is not base64.
 */
export function receiveBase64(base64: string, stub: Attachment): ReceivedData {
  const bytes = base64ToBytes(base64);
  const md5 = new Md5();
  md5.update(bytes);
  const digest = md5.finish();
  const mismatch = findMismatch(stub, { byteLength: bytes.length, digest }, Boolean(stub.encoding));
  return { data: concatBinary([bytes], stub.content_type), digest, mismatch };
}
