// The errors that the WebAssembly engine throws for invalid settings.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadEngine } from '../../../js/download/engine/load-engine.js';

const Engine = await loadEngine();

/**
 * Creates an engine with valid settings, apart from `overrides`.
 *
 * @param {object} overrides
 */
function createEngine(overrides) {
  const config = { baseUrl: 'http://localhost/db/', headers: [], useHostFetch: true, ...overrides };
  // The engine does not call its host until it has revisions to fetch.
  return new Engine(config, /** @type {any} */ ({}));
}

// This runs the float formatter that scripts/bindgen/patch.rs substitutes after linking.
test('rejects a setting of the wrong type and shows its value', () => {
  assert.throws(() => createEngine({ maxConcurrency: 1.5 }), /`1\.5`, expected u32/);
});

test('rejects an unknown setting', () => {
  assert.throws(() => createEngine({ concurrency: 1 }), /unknown field `concurrency`/);
});

test('rejects an unknown server type', () => {
  const engine = createEngine({});
  assert.throws(() => engine.setServerType(/** @type {any} */ ('cloudant')), /server type/);
  engine.free();
});
