// The entry point of the code that is loaded lazily. load-runtime.ts imports it.
export { bulkGet } from './bulk-get.js';
export { preloadEngine } from './engine/load-engine.js';
export { getDocs } from './get-docs.js';
export { whyUnreachable } from './http/why-unreachable.js';
export { registerTab } from './pouchdb/multi-tab.js';
export { startReplication } from './replication/start.js';
export { pendingUploads, pendingUploadsOf } from './uploads/pending.js';
export { verify } from './verify.js';
