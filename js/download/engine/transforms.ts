// Passes documents from the engine through the wrappers of the source's `bulkGet`, such as those of
// transform-pouch. As with PouchDB's replicator, the wrappers see attachments as stubs.
import { readAttachment } from '../attachments/stubs.js';
import { byteLengthOf } from '../../platform/binary.js';
import type { Method, PouchInstance } from '../../pouchdb/internals.js';
import { bulkGetWithHistories, withoutWrappers } from '../../pouchdb/wrappers.js';
import { docsOf } from '../../protocol/bulk-get.js';
import { attachmentsOf, revisionKey, revisionOf } from '../../protocol/revisions.js';
import type { Attachment, Doc } from '../../protocol/types.js';

type DataByName = Map<string, Attachment['data']>;

/** Returns the documents that the wrappers produce, with their attachment data. */
export async function applyBulkGetWrappers(source: PouchInstance, docs: Doc[]): Promise<Doc[]> {
  const dataByRevision = new Map<string, DataByName>();
  for (const doc of docs)
    dataByRevision.set(revisionKey(revisionOf(doc)), replaceDataWithStubs(doc));

  const query = { docs: docs.map(revisionOf), revs: true, latest: true };
  const docsByRevision = new Map(docs.map((doc) => [revisionKey(revisionOf(doc)), doc]));
  // A wrapper may change which revisions are requested.
  const respond: Method<'bulkGet'> = async (wrappedQuery) => {
    const found = wrappedQuery.docs.flatMap(
      ({ id, rev = '' }) => docsByRevision.get(revisionKey({ id, rev })) ?? [],
    );
    if (found.length < wrappedQuery.docs.length) {
      return withoutWrappers(source, 'bulkGet')(wrappedQuery);
    }
    return { results: found.map((doc) => ({ id: doc._id, docs: [{ ok: doc }] })) };
  };
  const results = await bulkGetWithHistories(source, query, respond);

  const transformedDocs = results.flatMap((result) => docsOf(result.docs));
  await Promise.all(
    transformedDocs.map((doc) =>
      restoreData(source, doc, dataByRevision.get(revisionKey(revisionOf(doc)))),
    ),
  );
  return transformedDocs;
}

/** Removes the attachment data from a document, and returns it. */
function replaceDataWithStubs(doc: Doc): DataByName {
  const dataByName: DataByName = new Map();
  for (const [name, attachment] of attachmentsOf(doc)) {
    const { data } = attachment;
    if (data === undefined) continue;
    dataByName.set(name, data);
    delete attachment.data;
    attachment.stub = true;
    attachment.length = typeof data === 'string' ? data.length : byteLengthOf(data);
  }
  return dataByName;
}

/**
 * If a wrapper has renamed the document or an attachment, the data is read again, as by PouchDB.
 */
async function restoreData(
  source: PouchInstance,
  doc: Doc,
  dataByName?: DataByName,
): Promise<void> {
  await Promise.all(
    attachmentsOf(doc).map(async ([name, attachment]) => {
      attachment.data = dataByName?.get(name) ?? (await readAttachment(source, doc, name));
      delete attachment.stub;
      delete attachment.length;
    }),
  );
}
