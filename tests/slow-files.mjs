// The files in tests/js, tests/browser and tests/couchdb that wait for `npm run test:all`, so that
// `npm test` takes about five minutes on two cores. All other files there run by default.
//
// The main test against a kind of data loss does not belong here, however slow it is.

/** Paths below tests/, without `.test.mjs`. */
export const SLOW_FILES = [
  // Speed, traffic and memory.
  'js/faults/rate-limit',
  'js/faults/upload-sizes',
  'js/load/large-pages',
  'js/load/link-grid',
  'js/load/long-running',
  'js/load/many-syncs',
  'js/load/large-upload',
  'js/load/memory-limits',
  'js/load/small-heap',
  'js/parity/attachment-traffic',
  'js/parity/requests',
  'js/parity/round-trips',
  'js/replication/bulk-attachments',
  'js/replication/indexes',
  'js/replication/startup',
  'js/replication/transparent-fetch',
  'browser/chromium/first-batch',

  // Faults that can only stop or delay a replication, and how they are reported.
  'js/faults/conflict-during-upload',
  'js/faults/engine-loading',
  'js/faults/gateways',
  'js/faults/plain-route-hangs',
  'js/faults/plain-route-limits',
  'js/faults/refusing-server',
  'js/faults/request-queues',
  'js/faults/sleeping-host',
  'js/faults/slow-rejections',
  'js/faults/stalled-connections',
  'js/parity/errors',
  'js/parity/old-events-polyfill',
  'js/replication/attachment-fallbacks',
  'js/replication/progress',
  'js/replication/reactive-proxy',
  'js/replication/status-changes',
  'js/replication/sync-state',
  'js/unit/deadline',
  'js/unit/http-database',
  'js/unit/restart-limit',
  'browser/errors',
  'browser/unreachable',
  'browser/waiting',

  // Variants and random combinations of what the default suites test.
  'js/faults/chaos',
  'js/faults/regressions',
  'js/parity/fetcher-parity',
  'js/parity/generated-options',
  'js/parity/sync',
  'js/replication/attachments',
  'js/replication/compress-uploads',
  'js/replication/environments',
  'js/replication/first-sync-properties',
  'js/unit/document-fetchers',
  'browser/attachment-integrity',
  'browser/chromium/resumed-downloads',
  'browser/compress-uploads',
  'browser/engine-fetch',
  'browser/planned-requests',
  'browser/platform',
  'browser/zones',
  'couchdb/bulk-get',
  'couchdb/checkpoints',

  // Tests of the test helpers.
  'js/support/fake-couchdb-faults',
  'js/support/fault-proxy',
  'js/support/link',
  'js/support/virtual-time',
  'js/unit/virtual-time-with-tsx',
  'couchdb/fake-couchdb',

  // Browser tests that wait for real timeouts.
  'browser/catch-up-lock',
  'browser/chromium/storage',
  'browser/live',
];
