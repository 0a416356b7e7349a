//! Tracks which multipart body is open. That determines the delimiter that ends the current part,
//! and the content types that the next part may have.
//!
//! There are at most two levels: the outer `multipart/mixed` response, and the nested
//! `multipart/related` body (RFC 2387) of one document. Every nested part after the document's
//! JSON is an attachment and is not parsed further, even if its content type is `multipart/mixed`.

use super::MultipartError;
use super::body::Role;
use super::delimiter::Delimiter;
use super::header::MediaType;

/// The multipart bodies that are currently open.
#[derive(Debug)]
pub(super) struct Nesting {
    outer_delimiter: Delimiter,
    related: Option<Related>,
}

/// The nested `multipart/related` body of one document.
#[derive(Debug)]
struct Related {
    delimiter: Delimiter,
    /// Whether the first part, which holds the document's JSON, has started.
    has_json: bool,
}

/// The nesting level of a multipart body.
#[derive(Debug)]
pub(super) enum Level {
    /// The response itself.
    Outer,
    /// The multipart that holds one document and its attachments.
    Nested,
}

/// What follows the headers of a part.
#[derive(Debug)]
pub(super) enum PartContent {
    /// A body that extends to the next delimiter.
    Body(Role),
    /// A nested multipart with its own boundary.
    Multipart,
}

impl Nesting {
    pub(super) fn new(outer_boundary: &str) -> Result<Self, MultipartError> {
        let mut outer_delimiter = Delimiter::new(outer_boundary)?;
        outer_delimiter.reset_to_line_start();
        Ok(Self {
            outer_delimiter,
            related: None,
        })
    }

    /// Returns the delimiter of the innermost open multipart.
    pub(super) fn delimiter_mut(&mut self) -> &mut Delimiter {
        match &mut self.related {
            Some(related) => &mut related.delimiter,
            None => &mut self.outer_delimiter,
        }
    }

    /// Returns `true` if the next part is an attachment, regardless of its content type.
    pub(super) fn expects_attachment(&self) -> bool {
        self.related
            .as_ref()
            .is_some_and(|related| related.has_json)
    }

    /// Enters a part that is not an attachment, and opens its nested multipart if it has one.
    /// Fails if `media_type` is not allowed at this position.
    pub(super) fn enter_part(
        &mut self,
        media_type: MediaType,
    ) -> Result<PartContent, MultipartError> {
        match (&mut self.related, media_type) {
            (None, MediaType::Json { is_error: false }) => Ok(PartContent::Body(Role::Document)),
            (None, MediaType::Json { is_error: true }) => Ok(PartContent::Body(Role::Error)),
            (None, MediaType::Multipart { boundary }) => {
                self.open_related(&boundary)?;
                Ok(PartContent::Multipart)
            }
            (Some(related), MediaType::Json { is_error: false }) => {
                related.has_json = true;
                Ok(PartContent::Body(Role::DocumentWithAttachments))
            }
            (Some(_), MediaType::Multipart { .. }) => Err(MultipartError::TooDeep),
            _ => Err(MultipartError::UnexpectedPart),
        }
    }

    fn open_related(&mut self, boundary: &str) -> Result<(), MultipartError> {
        let mut delimiter = Delimiter::new(boundary)?;
        // With identical boundaries, the next document would look like another attachment.
        if delimiter.has_same_boundary(&self.outer_delimiter) {
            return Err(MultipartError::BadHeader);
        }
        delimiter.reset_to_line_start();
        self.related = Some(Related {
            delimiter,
            has_json: false,
        });
        Ok(())
    }

    /// Closes the innermost multipart and returns its level. Fails if a nested multipart did not
    /// contain a document.
    pub(super) fn close_innermost(&mut self) -> Result<Level, MultipartError> {
        match self.related.take() {
            None => Ok(Level::Outer),
            Some(related) if !related.has_json => Err(MultipartError::UnexpectedPart),
            Some(_) => {
                self.outer_delimiter.reset();
                Ok(Level::Nested)
            }
        }
    }
}
