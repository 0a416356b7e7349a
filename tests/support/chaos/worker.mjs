// The thread of a `Simulator`.

import { parentPort } from 'node:worker_threads';
import { simulate } from './simulation.mjs';

// PouchDB and the plugin log the failures that a scenario causes on purpose.
console.warn = () => {};

parentPort.on('message', async ({ scenario, options }) => {
  parentPort.postMessage(await simulate(scenario, options));
});
