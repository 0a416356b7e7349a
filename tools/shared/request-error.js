// Describes failed requests for end users.

/** @type {Record<string, string>} */
const NETWORK_ERROR_MESSAGES = {
  ECONNREFUSED: 'the connection was refused',
  ENOTFOUND: 'the host was not found',
  EAI_AGAIN: 'the host name could not be resolved',
  ECONNRESET: 'the connection was closed',
  UND_ERR_SOCKET: 'the connection was closed',
  ETIMEDOUT: 'the connection timed out',
  EHOSTUNREACH: 'there is no route to the host',
  EPROTO: 'the TLS handshake failed (try http instead of https)',
};

/**
 * Explains why a request failed, as a phrase without a final period.
 *
 * @param {any} error - An error from node-fetch or from the global `fetch`.
 * @returns {string}
 */
export function describeRequestError(error) {
  const { code, message } = error.cause ?? error;
  return (
    NETWORK_ERROR_MESSAGES[code] ??
    String(message)
      .replace(/^request to .* failed, reason: /, '')
      .replace(/\.$/, '')
  );
}
