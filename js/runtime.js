// The part that is loaded with the first replication: everything behind `load()`.
export { start } from './replication/start.js';
export { pendingOf, pendingUploads } from './uploads/pending.js';
export { verify } from './verify.js';
export { bulkGet, getDocs } from './get-docs.js';
export { whyUnreachable } from './http/why-unreachable.js';
export { enter } from './pouchdb/multi-tab.js';
