// Lets attachments with the same digest share a download, as in notes from one template.
//
// It refers to the latest downloads, which are mostly those that wait in the buffer to be written.
import { type BinaryData, concatBinary, isBytes } from '../../../platform/binary.js';
import { computeDigest } from '../../../platform/md5.js';
import { attachmentsOf, isCompressibleType } from '../../../protocol/revisions.js';
import type { Attachment, Doc } from '../../../protocol/types.js';
import { sleep } from '../../../util/async.js';
import { isVerifiable, type ReceivedData, type VerifiableStub } from './integrity.js';

/** A smaller attachment costs less in a bulk response than the GETs that sharing it may take. */
const MIN_SHARED_BYTES = 32 * 1024;

/** Outlasts the write of a batch, after which the next attachments are requested. */
const RETENTION_MS = 10_000;

/** In an outage, attachments would otherwise time out one after another. */
const MAX_AWAITED_DOWNLOADS = 3;

interface SharedDownload {
  readonly digest: string;
  readonly byteLength: number;
  readonly result: Promise<ReceivedData>;
  /** Aborts when the download is no longer shared. */
  readonly controller: AbortController;
}

export class SharedDownloads {
  readonly #maxBufferBytes: number;
  /** The oldest first. */
  #downloads: SharedDownload[] = [];
  #isClosed = false;

  constructor(maxBufferBytes: number) {
    this.#maxBufferBytes = maxBufferBytes;
  }

  /**
   * Returns a copy of the data of an equal attachment, or else that of `download`.
   *
   * @throws Only the error of this `download`. That of another may be about its document.
   */
  async fetch(stub: Attachment, download: () => Promise<ReceivedData>): Promise<BinaryData> {
    if (!isShareable(stub)) return (await download()).data;
    for (let count = 0; count < MAX_AWAITED_DOWNLOADS; count += 1) {
      const shared = this.#downloads.find((other) => other.digest === stub.digest);
      if (!shared) break;
      const received = await shared.result.catch(() => undefined);
      // A proxy may decrypt each attachment differently.
      if (received && received.digest !== stub.digest) return (await download()).data;
      const copy = received && (await copyIfUnchanged(received.data, stub));
      if (copy) return copy;
      this.#remove(shared);
    }
    const result = download();
    this.#add(stub, result);
    return (await result).data;
  }

  close(): void {
    this.#isClosed = true;
    for (const shared of this.#downloads) this.#remove(shared);
  }

  #add({ digest, length }: VerifiableStub, result: Promise<ReceivedData>): void {
    if (this.#isClosed) return;
    for (const oldest of this.#downloads) {
      const usedBytes = this.#downloads.reduce((sum, { byteLength }) => sum + byteLength, 0);
      if (usedBytes + length <= this.#maxBufferBytes) break;
      this.#remove(oldest);
    }
    const shared = { digest, byteLength: length, result, controller: new AbortController() };
    this.#downloads.push(shared);
    const remove = () => this.#remove(shared);
    result.then(() => sleep(RETENTION_MS, shared.controller.signal)).then(remove, remove);
  }

  #remove(shared: SharedDownload): void {
    shared.controller.abort();
    this.#downloads = this.#downloads.filter((other) => other !== shared);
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
  data: BinaryData,
  stub: VerifiableStub,
): Promise<BinaryData | undefined> {
  if (!isBytes(data)) return concatBinary([data], stub.content_type);
  const copy = concatBinary([new Uint8Array(data)], stub.content_type);
  return (await computeDigest(copy)) === stub.digest ? copy : undefined;
}
