// Generated databases, replicated by stock and by the plugin.

import { test } from 'node:test';
import fc from 'fast-check';
import { sides, standing } from '../support/database-pairs.mjs';
import { settings } from '../support/property-settings.mjs';
import { withDatabase } from '../support/server-database.mjs';
import { comparePulls, comparePushes } from '../support/suites/differential.mjs';
import { MODES, server } from './support/server.mjs';

for (const [version, runs] of /** @type {const} */ ([
  [9, 4],
  [8, 1],
  [7, 1],
])) {
  /** @param {any} given drawn from `standing` */
  const comparisonOf = (given) => {
    const { source, target } = sides(given);
    return {
      version,
      modes: MODES,
      source: server.storable(source),
      target: server.storable(target),
      options: given.options,
    };
  };

  test(`a pull, PouchDB ${version}`, async () => {
    await fc.assert(
      fc.asyncProperty(standing, (given) =>
        withDatabase(server, async (database) => {
          const comparison = comparisonOf(given);
          await database.putRevisions(comparison.source);
          await comparePulls(database, comparison);
        }),
      ),
      settings(runs),
    );
  });

  test(`a push, PouchDB ${version}`, async () => {
    await fc.assert(
      fc.asyncProperty(standing, (given) => comparePushes(server, comparisonOf(given))),
      settings(runs),
    );
  });
}
