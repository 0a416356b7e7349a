// Computes the ID of a replication's checkpoint documents.
//
// The ID has to match that of the installed PouchDB exactly, or existing checkpoints are lost.
// PouchDB does not export its function for it, and a bundled copy of
// pouchdb-generate-replication-id could differ from the installed version. So the built-in
// replicator is started between two stubs, and its first read reveals the ID.
import type {
  BuiltinReplicate,
  PouchConstructor,
  ReplicateOptions,
  ReplicationStub,
} from './members.ts';

export interface ReplicationIdParams {
  PouchDB: PouchConstructor;
  builtinReplicate: BuiltinReplicate;
  /** The result of the source's `id()`. */
  sourceId: string;
  targetId: string;
  options: ReplicateOptions;
}

/** Returns the document ID, which starts with `_local/`. */
export function computeReplicationId(params: ReplicationIdParams): Promise<string> {
  const { PouchDB, builtinReplicate, sourceId, targetId } = params;
  const { doc_ids, filter, view, query_params, selector } = params.options;
  const options = { doc_ids, filter, view, query_params, selector, checkpoint: 'target' } as const;
  return new Promise((resolve, reject) => {
    const source = createStub(sourceId, resolve);
    const target = createStub(targetId, resolve);
    builtinReplicate.call(PouchDB, source, target, options).catch(reject);
  });
}

function createStub(databaseId: string, onGet: (docId: string) => void): ReplicationStub {
  return {
    id: () => Promise.resolve(databaseId),
    get(docId) {
      onGet(docId);
      // This never settles, so the replicator does nothing further.
      return new Promise(() => {});
    },
    once() {},
    removeListener() {},
    activeTasks: { remove() {} },
  };
}
