// The part that is loaded with the first replication: everything behind `load()`.
export { start } from './replication/index.js';
export { pendingOf, pendingUploads } from './uploads/pending.js';
export { verify } from './verify.js';
export { bulkGet, getDocs } from './documents/index.js';
export { whyUnreachable } from './databases/unreachable.js';
export { enter } from './databases/tabs.js';
