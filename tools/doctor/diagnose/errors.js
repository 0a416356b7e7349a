// Error messages of the diagnosis.

/**
 * Creates an error whose message is a complete sentence that is suitable for end users.
 *
 * @param {import('../index.js').DiagnosisError['code']} code
 * @param {number} status - The HTTP status, or 0 if there was no response.
 * @param {string} message
 * @returns {import('../index.js').DiagnosisError}
 */
export function createDiagnosisError(code, status, message) {
  return Object.assign(new Error(message), { code, status });
}
