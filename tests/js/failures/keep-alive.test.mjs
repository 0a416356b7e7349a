// Tests that a response on a kept-alive connection in Node fails if it breaks off.
// tests/compat/node-keep-alive.test.mjs has the releases of Node in which complete ones are misread.

import assert from 'node:assert/strict';
import http, { Agent, globalAgent } from 'node:http';
import { test } from 'node:test';
import { setupServer } from '../../support/fixtures.mjs';
import { chunked, ENCODINGS } from '../../support/keep-alive.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

/** The plugin copies the options of Node's own class, and uses an agent of another class as it is. */
const AGENT_CLASSES = Object.entries({
  "Node's agent": Agent,
  "the app's agent": class extends Agent {},
});

function useGlobalAgent(t, AgentClass) {
  http.globalAgent = new AgentClass({ keepAlive: true });
  t.after(() => {
    http.globalAgent.destroy();
    http.globalAgent = globalAgent;
  });
}

for (const [agentName, AgentClass] of AGENT_CLASSES) {
  for (const [encoding, isCompressed] of ENCODINGS) {
    test(`${agentName}: fails if ${encoding} responses break off`, async (t) => {
      const { couch, url } = await setupServer(t);
      const action = chunked({ isCompressed, breaksOff: true });
      couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });
      const db = createLocalDb(t, withWasm);
      await db.put({ _id: 'note' });
      useGlobalAgent(t, AgentClass);

      await assert.rejects(db.replicate.to(url), { code: 'ECONNRESET' });
    });
  }
}
