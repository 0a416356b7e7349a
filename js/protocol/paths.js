// Document ids and attachment names in URL paths.
//
// A proxy may decode or normalize a path: nginx does when it rewrites one. `visit%2F17` then reaches
// CouchDB as the attachment `17` of `visit`, and `a%2Bb` as the document `a b`. So the response to such
// a path may be about another document, and its 404 proves nothing.

const DESIGN_PREFIX = '_design/';
/** Characters with a meaning in a decoded path, control characters, and ends that some servers trim. */
const UNSAFE = /[/\\+%?#;]|[^ -\uffff]|[. ]$|^$/;

/** Whether a path names this document even after a proxy has decoded it. @param {string} id */
export function isSafeId(id) {
  return isSafeSegment(id.startsWith(DESIGN_PREFIX) ? id.slice(DESIGN_PREFIX.length) : id);
}

/** Whether a path names this attachment even after a proxy has decoded it. @param {string} id @param {string} name */
export function isSafeAttachment(id, name) {
  return isSafeId(id) && name.split('/').every(isSafeSegment);
}

/**
 * Whether any path names this attachment. Clients and servers remove dot segments and empty ones.
 * @param {string} id @param {string} name
 */
export function hasAttachmentPath(id, name) {
  return [id, ...name.split('/')].every(
    (segment) => !/^\.{0,2}$/.test(segment) && isWellFormed(segment),
  );
}

/** The path of a document, as PouchDB writes it (pouchdb-adapter-http, `encodeDocId`). @param {string} id */
export function documentPath(id) {
  const prefix = id.startsWith(DESIGN_PREFIX) ? DESIGN_PREFIX : '';
  return prefix + encodeURIComponent(id.slice(prefix.length));
}

/** @param {string} id @param {string} name */
export function attachmentPath(id, name) {
  return [documentPath(id), ...name.split('/').map(encodeURIComponent)].join('/');
}

/** @param {string} segment */
function isSafeSegment(segment) {
  return !UNSAFE.test(segment) && isWellFormed(segment);
}

/** A lone surrogate cannot be encoded. @param {string} text */
function isWellFormed(text) {
  try {
    encodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
}
