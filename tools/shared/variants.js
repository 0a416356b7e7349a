// The three replication setups that the doctor, the benchmark and both demos compare.
//
// The modules in this directory are shared by all four tools, and are bundled into the doctor's
// package.

/** @typedef {'builtin' | 'tuned' | 'plugin'} Variant */

/**
 * Replication options of each variant, and whether it needs pouchdb-fast-sync.
 *
 * `PouchDB.plugin()` cannot be undone, so each variant must run in its own process, worker or page.
 *
 * @type {Record<Variant, { options: { batch_size?: number }, usesPlugin: boolean }>}
 */
export const VARIANTS = {
  // PouchDB's built-in replicator with its default options.
  builtin: { options: {}, usesPlugin: false },
  // The built-in replicator with larger batches, which is the best-known way to speed it up.
  tuned: { options: { batch_size: 1000 }, usesPlugin: false },
  // pouchdb-fast-sync with its default options.
  plugin: { options: {}, usesPlugin: true },
};

/** The variant names, in the order in which results are displayed. */
export const VARIANT_NAMES = /** @type {Variant[]} */ (Object.keys(VARIANTS));

/**
 * Calls `run` for each variant. The calls are sequential so that they do not compete for the
 * network or the CPU.
 *
 * @template Result
 * @template {string} [Name=Variant]
 * @param {(name: Name) => Promise<Result>} run
 * @param {object} [options]
 * @param {Name[]} [options.names] - What to run, in order. Default: all variants.
 * @param {number} [options.rotateBy] - Index of the name to start with. Pass the round number so
 *   that the same variant does not always run against a cold server.
 * @returns {Promise<Record<Name, Result>>}
 */
export async function runVariants(
  run,
  { names = /** @type {Name[]} */ (VARIANT_NAMES), rotateBy = 0 } = {},
) {
  const results = /** @type {Record<Name, Result>} */ ({});
  for (const index of names.keys()) {
    const name = names[(index + rotateBy) % names.length];
    results[name] = await run(name);
  }
  return results;
}
