// The worker thread in which a `Simulator` runs its scenarios.

import { parentPort } from 'node:worker_threads';
import { simulate } from './simulation.mjs';

// Silence the warnings that PouchDB and the plugin log about injected faults.
console.warn = () => {};

parentPort.on('message', async ({ scenario, options }) => {
  parentPort.postMessage(await simulate(scenario, options));
});
