// Helpers for checking the result of a run, in Node and in browsers.

/**
 * Collects the leaf revisions from a changes feed that was read with `style: 'all_docs'`.
 *
 * @param {{ results: { id: string, changes: { rev: string }[] }[] }} feed
 * @returns {Record<string, string>} Sorted, space-separated revisions by document ID.
 */
export function getLeafRevs({ results }) {
  const entries = results.map(({ id, changes }) => {
    const revs = changes.map(({ rev }) => rev);
    return [id, revs.sort().join(' ')];
  });
  return Object.fromEntries(entries);
}

/**
 * @param {{ withoutEngine: string | null }} stats - Those of a finished pull with the plugin.
 * @param {import('./scenarios.mjs').Variant} variant
 * @throws If the plugin ran without its engine although it should have used it, or the reverse.
 */
export function assertEngineUse({ withoutEngine }, { withoutWasm }) {
  if (Boolean(withoutEngine) !== Boolean(withoutWasm)) {
    throw new Error(`stats.withoutEngine does not match the variant: ${withoutEngine}`);
  }
}
