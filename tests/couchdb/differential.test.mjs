// Property tests that replicate generated databases with a real CouchDB, once with the built-in
// replicator and once with each plugin variant. All must produce the same target and result.

import { test } from 'node:test';
import * as fc from 'fast-check';
import { buildInitialDocs, initialStateArbitrary } from '../support/database-pairs.mjs';
import { propertySettings } from '../support/property-settings.mjs';
import { withDatabase } from '../support/server-database.mjs';
import { comparePulls, comparePushes } from '../support/suites/differential.mjs';
import { PLUGIN_MODES, server } from './support/server.mjs';

for (const { version, runs } of /** @type {const} */ ([
  { version: 9, runs: 4 },
  { version: 8, runs: 1 },
  { version: 7, runs: 1 },
])) {
  /** Converts a value from `initialStateArbitrary` to the parameters of a comparison. */
  const buildComparison = (initialState) => {
    const { source, target } = buildInitialDocs(initialState);
    return {
      version,
      modes: PLUGIN_MODES,
      source: server.toStorable(source),
      target: server.toStorable(target),
      options: initialState.options,
    };
  };

  test(`a pull matches the built-in replicator, PouchDB ${version}`, async () => {
    const property = fc.property(initialStateArbitrary, (initialState) =>
      withDatabase(server, async (database) => {
        const comparison = buildComparison(initialState);
        await database.putRevisions(comparison.source);
        await comparePulls(database, comparison);
      }),
    );
    await fc.assert(property, propertySettings(runs));
  });

  test(`a push matches the built-in replicator, PouchDB ${version}`, async () => {
    const property = fc.property(initialStateArbitrary, (initialState) =>
      comparePushes(server, buildComparison(initialState)),
    );
    await fc.assert(property, propertySettings(runs));
  });
}
