// A bounded cache of the latest attachments, until a pull has caught up. With it, attachments with the
// same digest share a download, as in notes from one template. It outlives an attempt, so the next one
// does not repeat the downloads that were waiting behind a failure.
import { type BinaryData, concatBinary, isBytes } from '../../../platform/binary.ts';
import { computeDigest } from '../../../platform/md5.ts';
import { attachmentsOf, isCompressibleType } from '../../../protocol/revisions.ts';
import type { Attachment, Doc } from '../../../protocol/types.ts';
import { totalStubBytes } from '../../common/attachments.ts';
import { isVerifiable, type ReceivedData, type VerifiableStub } from './integrity.ts';

/** A smaller attachment costs less in a bulk response than the GETs that sharing it may take. */
const MIN_SHARED_BYTES = 32 * 1024;

/** In an outage, attachments would otherwise time out one after another. */
const MAX_AWAITED_DOWNLOADS = 3;

interface SharedDownload {
  readonly byteLength: number;
  readonly result: Promise<ReceivedData>;
}

export class SharedDownloads {
  readonly #maxBufferBytes: number;
  /** The oldest first. */
  readonly #downloads = new Map<string, SharedDownload>();
  #usedBytes = 0;
  #isClosed = false;

  constructor(maxBufferBytes: number) {
    this.#maxBufferBytes = maxBufferBytes;
  }

  /**
   * Returns a copy of the data of an equal attachment, or else that of `download`.
   *
   * @param options.origin - Identifies the revision and the name of the attachment.
   * @param options.isShared - False if the download may depend on more than the stub.
   * @throws Only the error of this `download`. That of another may be about its document.
   */
  async fetch(
    stub: Attachment,
    download: () => Promise<ReceivedData>,
    { origin, isShared }: { origin: string; isShared: boolean },
  ): Promise<BinaryData> {
    const key = isShared && isShareable(stub) ? stub.digest : `${origin} ${stub.digest}`;
    for (let count = 0; count < MAX_AWAITED_DOWNLOADS; count += 1) {
      const shared = this.#downloads.get(key);
      if (!shared) break;
      const received = await shared.result.catch(() => undefined);
      // A proxy may decrypt each attachment differently.
      if (received && key === stub.digest && received.digest !== key)
        return this.fetch(stub, download, { origin, isShared: false });
      const copy = received && (await copyIfUnchanged(received, stub));
      if (copy) return copy;
      this.#remove(key, shared);
    }
    const result = download();
    this.#add(key, { byteLength: totalStubBytes([[origin, stub]]), result });
    return (await result).data;
  }

  clear(): void {
    this.#downloads.clear();
    this.#usedBytes = 0;
  }

  close(): void {
    this.#isClosed = true;
    this.clear();
  }

  #add(key: string, shared: SharedDownload): void {
    if (this.#isClosed) return;
    this.#remove(key, this.#downloads.get(key));
    for (const [oldestKey, oldest] of this.#downloads) {
      if (this.#usedBytes + shared.byteLength <= this.#maxBufferBytes) break;
      this.#remove(oldestKey, oldest);
    }
    this.#downloads.set(key, shared);
    this.#usedBytes += shared.byteLength;
    shared.result.catch(() => this.#remove(key, shared));
  }

  #remove(key: string, shared: SharedDownload | undefined): void {
    if (!shared || this.#downloads.get(key) !== shared) return;
    this.#downloads.delete(key);
    this.#usedBytes -= shared.byteLength;
  }
}

/** Returns the documents with an attachment that a bulk response for `docs` would repeat. */
export function findSharingDocs(docs: Doc[]): Set<Doc> {
  const sharingDocs = new Set<Doc>();
  const docsByDigest = new Map<string, Doc>();
  for (const doc of docs) {
    for (const [, stub] of attachmentsOf(doc)) {
      if (!isShareable(stub)) continue;
      const other = docsByDigest.get(stub.digest);
      if (other) sharingDocs.add(other).add(doc);
      docsByDigest.set(stub.digest, doc);
    }
  }
  return sharingDocs;
}

/** The digest of what CouchDB stores compressed cannot be reproduced. */
function isShareable(stub: Attachment): stub is VerifiableStub {
  return (
    isVerifiable(stub) && stub.length >= MIN_SHARED_BYTES && !isCompressibleType(stub.content_type)
  );
}

/** A wrapper or a listener may have changed a `Buffer` in place. A `Blob` is immutable. */
async function copyIfUnchanged(
  { data, digest }: ReceivedData,
  stub: Attachment,
): Promise<BinaryData | undefined> {
  if (!isBytes(data)) return concatBinary([data], stub.content_type);
  const copy = concatBinary([new Uint8Array(data)], stub.content_type);
  return (await computeDigest(copy)) === digest ? copy : undefined;
}
