// Replaces `node:assert/strict` in the page's bundle. It implements only the functions that the
// helpers in tests/support call there.

/**
 * @param {unknown} value
 * @param {string} message
 */
function ok(value, message) {
  if (!value) throw new Error(message);
}

/**
 * @param {unknown} actual
 * @param {unknown} expected
 * @param {string} message
 */
function equal(actual, expected, message) {
  ok(Object.is(actual, expected), `${message}: expected ${expected}, got ${actual}`);
}

export default { ok, equal };
