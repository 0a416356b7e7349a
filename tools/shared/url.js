// Helpers for credentials in URLs.

/**
 * Percent-encodes the characters that PouchDB accepts in a password but that `new URL()` treats as
 * the end of the host. Otherwise the rest of the password would become part of the path.
 *
 * @param {string} url
 */
export function escapePassword(url) {
  // In a URL copied from Fauxton, an `@` after `/_utils` belongs to a document ID.
  const credentials = /^(https?:\/\/[^:/@]*:)(?!\d+\/_utils)([^@]*)@/;
  return url.replace(
    credentials,
    (_, prefix, password) => `${prefix}${password.replace(/[/\\?#]/g, encodeURIComponent)}@`,
  );
}

/**
 * Percent-decodes a user name or password. Returns it unchanged if it contains a stray `%`.
 *
 * @param {string} credential
 */
export function decodeCredential(credential) {
  try {
    return decodeURIComponent(credential);
  } catch {
    return credential;
  }
}
