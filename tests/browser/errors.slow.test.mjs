// Compares the errors of the plugin with those of the built-in replicator in a page.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertSameError, BROWSER_FAILURES, NOTES, REQUESTS } from '../support/failures.mjs';
import { setupServer } from '../support/fixtures.mjs';
import { inEachBrowser, optionsForResets } from './support/browsers.mjs';
import { openTab } from './support/harness.mjs';

inEachBrowser((browser) => {
  test(`${browser.name}: errors are those of PouchDB`, { concurrency: true }, async (t) => {
    const tab = await openTab(t, browser);

    async function replicateAndCatch(dbName, { direction, when }, { action }) {
      const { couch, database, url } = await setupServer(t, {
        docs: 1,
        ...optionsForResets(browser),
      });
      await tab.call('open', dbName, browser.adapters[0]);
      // PouchDB only reports the errors of `_bulk_get` once it knows that the server supports it.
      await tab.call('replicate', dbName, 'pull', url);
      const [note] = NOTES;
      if (direction === 'pull') database.bulkDocs([{ ...note }]);
      else await tab.call('bulkDocs', dbName, [note]);
      couch.faults.add({ when, action, times: Infinity });
      const { error } = await tab.call('replicate', dbName, direction, url);
      return error;
    }

    const cases = REQUESTS.flatMap((request) =>
      BROWSER_FAILURES.map((failure) => ({ request, failure })),
    );
    const subtests = cases.map(({ request, failure }, index) =>
      t.test(`${failure.name} for ${request.name} of a ${request.direction}`, async () => {
        const expected = await replicateAndCatch(`builtin-${index}`, request, failure);
        const actual = await replicateAndCatch(`plugin-${index}`, request, failure);
        if (failure.breaksBody && browser.name !== 'Chromium') {
          // These browsers have another message for a stream than for `json()`, or just end it.
          assert.deepEqual([actual.name, actual.status], [expected.name, expected.status]);
        } else {
          assertSameError(actual, expected, failure);
        }
      }),
    );
    await Promise.all(subtests);
  });
});
