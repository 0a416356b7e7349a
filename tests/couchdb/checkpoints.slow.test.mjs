// Runs the shared checkpoint tests against a real CouchDB.

import { describe } from 'node:test';
import { defineCheckpointTests } from '../support/suites/checkpoints.mjs';
import { server } from './support/server.mjs';

describe('withWasm', () => defineCheckpointTests(server, 'withWasm'));
// WebAssembly is not involved in checkpointing, so the default options suffice without it.
describe('withoutWasm', () =>
  defineCheckpointTests(server, 'withoutWasm', { 'default options': {} }));
