// Tests that the plugin treats its environment as carefully as the built-in replicator does. It
// must not recreate deleted databases or wait for a server forever, and it must
// respect Node's global HTTP agent, which holds proxy and certificate settings.

import assert from 'node:assert/strict';
import http, { Agent, globalAgent } from 'node:http';
import { test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { recordEvents, waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';
import { matchRequest, startReplication } from '../../support/replication.mjs';

const { withWasm } = getPouchVariants(9);

test('does not recreate a deleted database through an instance that was used before', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(10, 900));
  const remote = new withWasm(url);
  await remote.info();
  await new withWasm(url).destroy();

  const { error } = await recordEvents(db.replicate.to(remote)).ended;

  assert.equal(error?.status, 404);
  assert.equal(couch.databases.has('db'), false);
});

test('syncs with a server whose `instance_start_time` changes with every response', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 50 });
  let nextStartTime = 0;
  const changeStartTime = faults.mapJson((databaseInfo) => {
    const startTime = String(nextStartTime);
    nextStartTime += 1;
    return { ...databaseInfo, instance_start_time: startTime };
  });
  couch.faults.add({ when: { path: /^\/db\/$/ }, times: Infinity, action: changeStartTime });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(50, 900));

  const { pull, push } = await db.sync(url);

  assert.deepEqual([pull.docs_written, push.docs_written], [50, 50]);
});

test('sends no CouchDB-specific parameters to Couchbase Sync Gateway', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 300 });
  // Like CouchDB, Sync Gateway responds to `GET /` with `couchdb: 'Welcome'`.
  const gatewayInfo = {
    couchdb: 'Welcome',
    vendor: { name: 'Couchbase Sync Gateway', version: '3.1' },
    version: 'Couchbase Sync Gateway/3.1.0(593;)',
  };
  couch.faults.add({
    when: { path: /^\/$/ },
    times: Infinity,
    action: faults.mapJson(() => gatewayInfo),
  });
  couch.faults.add({
    when: { path: /^\/db\/$/ },
    times: Infinity,
    action: faults.mapJson(({ cluster, ...databaseInfo }) => databaseInfo),
  });

  const result = await createLocalDb(t, withWasm).replicate.from(url);

  assert.equal(result.docs_written, 300);
  assert.deepEqual(
    couch.log.filter(({ query }) => 'seq_interval' in query || 'r' in query),
    [],
  );
});

for (const { name, pattern, direction } of /** @type {const} */ ([
  { name: 'database info', pattern: /^GET \/db\/$/, direction: 'pull' },
  { name: 'server info', pattern: /^GET \/$/, direction: 'pull' },
  { name: '_changes', pattern: /_changes/, direction: 'pull' },
  { name: '_bulk_get', pattern: /_bulk_get/, direction: 'pull' },
  { name: 'checkpoint read', pattern: /^GET .*_local/, direction: 'pull' },
  { name: 'checkpoint write', pattern: /^PUT .*_local/, direction: 'pull' },
  { name: '_revs_diff', pattern: /_revs_diff/, direction: 'push' },
  { name: '_bulk_docs', pattern: /_bulk_docs/, direction: 'push' },
])) {
  test(`does not wait forever for a stalled ${name} request`, { timeout: 15_000 }, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 20 });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(20, 900));
    couch.faults.add({ when: matchRequest(pattern), times: Infinity, action: faults.hang() });

    const options = { live: true, retry: true, fastSync: { stallTimeout: 1000 } };
    const replication = startReplication(direction, db, url, options);

    // The replication pauses with an error, or without one if it does not need the response.
    await waitForEvent(replication, 'paused');
    replication.cancel();
    await replication;
  });
}

test('sends all requests through a custom agent that replaces http.globalAgent', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20 });
  let agentRequestCount = 0;
  class CountingAgent extends Agent {
    addRequest(...args) {
      agentRequestCount += 1;
      // @ts-expect-error Node's type declarations omit this method.
      return super.addRequest(...args);
    }
  }
  http.globalAgent = new CountingAgent();
  t.after(() => {
    http.globalAgent.destroy();
    http.globalAgent = globalAgent;
  });

  await createLocalDb(t, withWasm).replicate.from(url);

  assert.equal(agentRequestCount, couch.countRequests());
});

test('copies `proxyEnv` and `maxSockets` from http.globalAgent to its keep-alive agent', async (t) => {
  const { url } = await setupServer(t, { docs: 20 });
  const createdAgents = [];
  class RecordingAgent extends Agent {
    constructor(options) {
      super(options);
      createdAgents.push({ agent: this, options });
    }
  }
  // With NODE_USE_ENV_PROXY, Node passes `proxyEnv` to the global agent. Only the constructor
  // reads that option.
  const proxyEnv = { HTTP_PROXY: 'http://127.0.0.1:9', NO_PROXY: '127.0.0.1' };
  const configuredAgent = new RecordingAgent({ proxyEnv });
  configuredAgent.maxSockets = 3;
  Object.assign(http, { Agent: RecordingAgent, globalAgent: configuredAgent });
  t.after(() => Object.assign(http, { Agent, globalAgent }));

  await createLocalDb(t, withWasm).replicate.from(url);

  // The first agent is `configuredAgent`, and the second one is created by the plugin.
  const { agent, options } = createdAgents[1];
  assert.equal(options.proxyEnv, proxyEnv);
  assert.equal(agent.maxSockets, 3);
  assert.equal(agent.keepAlive, true);
});
