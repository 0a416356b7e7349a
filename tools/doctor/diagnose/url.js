/**
 * Percent-encodes the characters that PouchDB accepts in a password, but that would end the host for
 * `new URL()` and so move the rest of the password into the path.
 * @param {string} url
 */
export function escapePassword(url) {
  // In an address copied from Fauxton, an `@` after `/_utils` belongs to a document id.
  const credentials = /^(https?:\/\/[^:/@]*:)(?!\d+\/_utils)([^@]*)@/;
  return url.replace(
    credentials,
    (_, start, password) => `${start}${password.replace(/[/\\?#]/g, encodeURIComponent)}@`,
  );
}
