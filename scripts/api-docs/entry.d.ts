// The entry point of the API reference. TypeDoc only documents exports, so this file also exports
// the interfaces of PouchDB that js/public-types.ts extends.
export * from '../../js/index.ts';
export { default as fastSync } from '../../js/index.ts';

export import ReplicateOptions = PouchDB.Replication.ReplicateOptions;
export import Replication = PouchDB.Replication.Replication;
export import Sync = PouchDB.Replication.Sync;
