//! The error type of the multipart parser.

use std::fmt;

/// The reason why a multipart response, or one of its documents, cannot be used.
///
/// The usual way to recover is to discard everything after the last
/// [`Event::DocumentEnd`](super::Event::DocumentEnd) and request the remaining documents again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MultipartError {
    /// The response is not `multipart/*`, or a boundary is missing or invalid. A valid boundary
    /// has 1 to 70 printable ASCII characters.
    ContentType,
    /// The response ended before its closing delimiter.
    Truncated,
    /// A part's headers exceed [`Limits::max_header_bytes`](super::Limits::max_header_bytes).
    HeaderTooLarge,
    /// A part's JSON exceeds [`Limits::max_json_bytes`](super::Limits::max_json_bytes).
    JsonTooLarge,
    /// A header is malformed or duplicated, or a nested multipart reuses the outer boundary.
    BadHeader,
    /// A delimiter is followed by neither a line break nor `--`.
    BadDelimiter,
    /// No delimiter follows the number of bytes given in a part's `Content-Length`.
    LengthMismatch,
    /// A part's content type is not allowed at its position, or a nested multipart is empty.
    UnexpectedPart,
    /// A nested multipart starts with another multipart instead of the document's JSON.
    TooDeep,
    /// The preamble or epilogue of a nested multipart contains something other than whitespace.
    StrayBytes,
    /// The caller passed a new chunk before it had polled all events from the previous one.
    Undrained,
    /// The number of attachment parts differs from the number of entries with `follows: true` in
    /// the document's `_attachments`.
    AttachmentCount,
    /// Attachment parts cannot be matched to the document's `_attachments` by name or by position.
    AttachmentOrder,
}

impl MultipartError {
    /// Returns a stable identifier such as `multipart_truncated`, which is also passed to
    /// JavaScript.
    pub fn code(self) -> &'static str {
        match self {
            Self::ContentType => "multipart_content_type",
            Self::Truncated => "multipart_truncated",
            Self::HeaderTooLarge => "multipart_header_too_large",
            Self::JsonTooLarge => "multipart_json_too_large",
            Self::BadHeader => "multipart_bad_header",
            Self::BadDelimiter => "multipart_bad_delimiter",
            Self::LengthMismatch => "multipart_length_mismatch",
            Self::UnexpectedPart => "multipart_unexpected_part",
            Self::TooDeep => "multipart_too_deep",
            Self::StrayBytes => "multipart_stray_bytes",
            Self::Undrained => "multipart_undrained",
            Self::AttachmentCount => "multipart_attachment_count",
            Self::AttachmentOrder => "multipart_attachment_order",
        }
    }
}

impl fmt::Display for MultipartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ContentType => "there is no multipart content type with a usable boundary",
            Self::Truncated => "the multipart stream ended early",
            Self::HeaderTooLarge => "the headers of a part are too large",
            Self::JsonTooLarge => "the JSON of a part is too large",
            Self::BadHeader => "a part has a header that cannot be read",
            Self::BadDelimiter => "a delimiter does not end its line",
            Self::LengthMismatch => "a part is not as long as its Content-Length",
            Self::UnexpectedPart => "a part is of a kind that has no meaning there",
            Self::TooDeep => "a multipart is nested too deeply",
            Self::StrayBytes => "there is text around the multipart of a document",
            Self::Undrained => "a chunk came before the last one's events were drained",
            Self::AttachmentCount => "the number of attachments is not the one announced",
            Self::AttachmentOrder => "the attachments cannot be told from one another",
        })
    }
}

impl std::error::Error for MultipartError {}

#[cfg(test)]
mod tests {
    use super::MultipartError::*;

    #[test]
    fn has_a_code_and_a_readable_message() {
        assert_eq!(Truncated.code(), "multipart_truncated");
        assert_eq!(Truncated.to_string(), "the multipart stream ended early");
    }
}
