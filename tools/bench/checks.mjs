// Checks that a run took the intended route, in Node and in browsers.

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
