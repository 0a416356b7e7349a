// Encodes document IDs and attachment names in URL paths.
//
// A proxy may decode or normalize a path; nginx does whenever it rewrites one. CouchDB then reads
// `visit%2F17` as the attachment `17` of the document `visit`, and `a%2Bb` as the document `a b`.
// The response to such a path may describe another document, and a 404 does not mean that the
// requested document is missing.

const DESIGN_PREFIX = '_design/';

/**
 * Matches characters with a meaning in a decoded path, control characters, a trailing dot or space
 * (which some servers trim), and the empty string.
 */
const UNSAFE_SEGMENT = /[/\\+%?#;]|[^ -\uffff]|[. ]$|^$/;

export function isDesignDocId(id: string): boolean {
  return id.startsWith(DESIGN_PREFIX);
}

/** Whether the document's path identifies it even if a proxy decodes the path. */
export function hasSafeDocumentPath(id: string): boolean {
  return isSafeSegment(isDesignDocId(id) ? id.slice(DESIGN_PREFIX.length) : id);
}

/** Whether the attachment's path identifies it even if a proxy decodes the path. */
export function hasSafeAttachmentPath(id: string, name: string): boolean {
  return hasSafeDocumentPath(id) && name.split('/').every(isSafeSegment);
}

/**
 * Whether the attachment has a path at all. Clients and servers drop `.`, `..` and empty segments.
 */
export function hasAttachmentPath(id: string, name: string): boolean {
  const segments = [id, ...name.split('/')];
  return segments.every((segment) => !/^\.{0,2}$/.test(segment) && isWellFormed(segment));
}

/** Returns a document's path below the database, like `encodeDocId` in pouchdb-adapter-http. */
export function documentPath(id: string): string {
  const prefix = [DESIGN_PREFIX, '_local/'].find((reserved) => id.startsWith(reserved)) ?? '';
  return prefix + encodeURIComponent(id.slice(prefix.length));
}

export function attachmentPath(id: string, name: string): string {
  return [documentPath(id), ...name.split('/').map(encodeURIComponent)].join('/');
}

function isSafeSegment(segment: string): boolean {
  return !UNSAFE_SEGMENT.test(segment) && isWellFormed(segment);
}

/** False if the text contains a lone surrogate, which cannot be percent-encoded. */
function isWellFormed(text: string): boolean {
  try {
    encodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
}
