//! The events that the multipart parser emits.

use std::ops::Range;

/// An item found in the response.
///
/// Events are emitted in stream order and follow this grammar:
///
/// ```text
/// response   = (document | ErrorPart)* End
/// document   = Document attachment* DocumentEnd
/// attachment = AttachmentStart AttachmentChunk* AttachmentEnd
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The complete JSON of a document. Do not use the document before [`Event::DocumentEnd`],
    /// because its attachments may still turn out to be truncated or malformed.
    Document(ByteSpan),
    /// The start of an attachment of the current document.
    AttachmentStart(AttachmentHeaders),
    /// The next bytes of the current attachment. The span is never empty, so an empty attachment
    /// produces no such event.
    AttachmentChunk(ByteSpan),
    /// The end of the current attachment.
    AttachmentEnd,
    /// The end of the current document and all its attachments.
    DocumentEnd,
    /// The complete JSON of an error that CouchDB sent instead of a document, such as
    /// `{"rev":"1-a","error":"not_found","reason":"missing"}`.
    ErrorPart(ByteSpan),
    /// The closing delimiter of the response. Any bytes after it are ignored, as RFC 2046,
    /// section 5.1.1 requires.
    End,
}

/// A sequence of bytes from the response.
///
/// The parser returns ranges whenever it can, so that JavaScript can slice its own copy of the
/// chunk instead of copying the bytes back out of WebAssembly memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ByteSpan {
    /// A range of byte offsets in the chunk that was most recently passed to
    /// [`Parser::handle_chunk`](super::Parser::handle_chunk).
    InChunk(Range<usize>),
    /// Bytes that the parser had to buffer, usually because they began in an earlier chunk. For
    /// attachments, this only happens to bytes that looked like the start of a delimiter.
    Buffered(Vec<u8>),
}

/// The headers of an attachment part. A field is `None` if its header is absent.
///
/// CouchDB writes these headers in `couch_httpd_multipart:atts_to_mp`. The document's
/// `_attachments` entry has the same information, and is authoritative for the content type.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AttachmentHeaders {
    /// The `filename` parameter of `Content-Disposition`, without its quotes. It is not unescaped,
    /// because CouchDB does not escape it.
    pub filename: Option<String>,
    /// The `Content-Type` with which the attachment was stored.
    pub content_type: Option<String>,
    /// The `Content-Encoding`. It is `gzip` if CouchDB stores and sends the attachment compressed.
    pub content_encoding: Option<String>,
    /// The `Content-Length`: the size in bytes as transferred, that is, after compression.
    ///
    /// If it is present, exactly this many bytes are emitted before [`Event::AttachmentEnd`].
    /// CouchDB always sends it. Without it, only the `_attachments` entry can show whether the
    /// data is complete.
    pub content_length: Option<u64>,
}
