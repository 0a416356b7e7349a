// Generated databases, replicated by stock and by the plugin.

import { test } from 'node:test';
import fc from 'fast-check';
import { buildInitialDocs, initialStateArbitrary } from '../support/database-pairs.mjs';
import { propertySettings } from '../support/property-settings.mjs';
import { withDatabase } from '../support/server-database.mjs';
import { comparePulls, comparePushes } from '../support/suites/differential.mjs';
import { PLUGIN_MODES, server } from './support/server.mjs';

for (const [version, runs] of /** @type {const} */ ([
  [9, 4],
  [8, 1],
  [7, 1],
])) {
  /** @param {any} given drawn from `standing` */
  const comparisonOf = (given) => {
    const { source, target } = buildInitialDocs(given);
    return {
      version,
      modes: PLUGIN_MODES,
      source: server.toStorable(source),
      target: server.toStorable(target),
      options: given.options,
    };
  };

  test(`a pull, PouchDB ${version}`, async () => {
    await fc.assert(
      fc.asyncProperty(initialStateArbitrary, (given) =>
        withDatabase(server, async (database) => {
          const comparison = comparisonOf(given);
          await database.putRevisions(comparison.source);
          await comparePulls(database, comparison);
        }),
      ),
      propertySettings(runs),
    );
  });

  test(`a push, PouchDB ${version}`, async () => {
    await fc.assert(
      fc.asyncProperty(initialStateArbitrary, (given) =>
        comparePushes(server, comparisonOf(given)),
      ),
      propertySettings(runs),
    );
  });
}
