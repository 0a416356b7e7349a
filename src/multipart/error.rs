//! The error type of the multipart parser.

use thiserror::Error;

/// The reason why a multipart response, or one of its documents, cannot be used.
///
/// The usual way to recover is to discard everything after the last
/// [`Event::DocumentEnd`](super::Event::DocumentEnd) and request the remaining documents again.
/// The host gets the message, and logs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Error)]
#[non_exhaustive]
pub enum MultipartError {
    /// The response is not `multipart/*`, or a boundary is missing or invalid. A valid boundary
    /// has 1 to 70 printable ASCII characters.
    #[error("expected a multipart content type with a valid boundary")]
    ContentType,
    /// The response ended before its closing delimiter.
    #[error("the multipart stream ended early")]
    Truncated,
    /// A part's headers exceed [`Limits::max_header_bytes`](super::Limits::max_header_bytes).
    #[error("part headers exceed the size limit")]
    HeaderTooLarge,
    /// A part's JSON exceeds [`Limits::max_json_bytes`](super::Limits::max_json_bytes).
    #[error("JSON part exceeds the size limit")]
    JsonTooLarge,
    /// A header is malformed or duplicated, or a nested multipart reuses the outer boundary.
    #[error("invalid or duplicate header")]
    BadHeader,
    /// A delimiter is followed by neither a line break nor `--`.
    #[error("unexpected bytes after a multipart delimiter")]
    BadDelimiter,
    /// No delimiter follows the number of bytes given in a part's `Content-Length`.
    #[error("part length does not match its Content-Length")]
    LengthMismatch,
    /// A part's content type is not allowed at its position, or a nested multipart is empty.
    #[error("unexpected or missing part")]
    UnexpectedPart,
    /// A nested multipart starts with another multipart instead of the document's JSON.
    #[error("multipart body is nested too deeply")]
    TooDeep,
    /// The preamble or epilogue of a nested multipart contains something other than whitespace.
    #[error("unexpected text before or after a nested multipart body")]
    StrayBytes,
    /// The caller passed a new chunk before it had polled all events from the previous one.
    #[error("received a chunk before all pending events were polled")]
    Undrained,
}
