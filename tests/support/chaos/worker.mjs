// The worker thread in which a `Simulator` runs its scenarios.

import { parentPort } from 'node:worker_threads';
import { simulate } from './simulation.mjs';

// Silence the warnings that PouchDB and the plugin log about injected faults.
console.warn = () => {};
// PouchDB's browser build explains every 404 for a checkpoint.
console.info = () => {};
// The built-in replicator leaks a listener on every retry.
process.emitWarning = () => {};

parentPort.on('message', async ({ scenario, options }) => {
  parentPort.postMessage(await simulate(scenario, options));
});
