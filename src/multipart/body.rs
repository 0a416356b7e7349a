//! Turns the body of one part into events. Attachment data is emitted as it arrives, while JSON is
//! buffered and emitted once it is complete.

use std::collections::VecDeque;
use std::ops::Range;

use super::{ByteSpan, Event, MultipartError};

/// What the body of a part contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The JSON of a document in a top-level part. No attachments follow.
    Document,
    /// The JSON of a document in the first part of a nested multipart. Attachments may follow.
    DocumentWithAttachments,
    /// The JSON of an error for one requested revision.
    Error,
    /// The data of one attachment.
    Attachment,
}

/// The body of the part that is currently being read.
#[derive(Debug)]
pub(super) struct Body {
    role: Role,
    /// The JSON received so far. Always empty for an attachment.
    json: Vec<u8>,
    max_json_bytes: usize,
    remaining_bytes: Option<u64>,
}

impl Body {
    pub(super) fn new(role: Role, content_length: Option<u64>, max_json_bytes: usize) -> Self {
        Self {
            role,
            json: Vec::new(),
            max_json_bytes,
            remaining_bytes: content_length,
        }
    }

    /// Returns how much of the `Content-Length` is still unread, or `None` if the part has none.
    pub(super) fn remaining_bytes(&self) -> Option<u64> {
        self.remaining_bytes
    }

    /// Appends bytes from earlier chunks that looked like the start of a delimiter but were data.
    pub(super) fn push_released(
        &mut self,
        bytes: &[u8],
        events: &mut VecDeque<Event>,
    ) -> Result<(), MultipartError> {
        if self.role != Role::Attachment {
            return self.buffer_json(bytes);
        }
        if !bytes.is_empty() {
            events.push_back(Event::AttachmentChunk(ByteSpan::Buffered(bytes.to_vec())));
        }
        Ok(())
    }

    /// Appends `chunk[range]`, which must not exceed [`Body::remaining_bytes`]. Attachment data is
    /// emitted as a range, without being copied.
    pub(super) fn push_range(
        &mut self,
        chunk: &[u8],
        range: Range<usize>,
        events: &mut VecDeque<Event>,
    ) -> Result<(), MultipartError> {
        if let Some(remaining_bytes) = &mut self.remaining_bytes {
            *remaining_bytes -= range.len() as u64;
        }
        if self.role != Role::Attachment {
            return self.buffer_json(&chunk[range]);
        }
        if !range.is_empty() {
            events.push_back(Event::AttachmentChunk(ByteSpan::InChunk(range)));
        }
        Ok(())
    }

    /// Appends the final bytes, `chunk[range]`, and emits the events that complete the part.
    pub(super) fn finish(
        mut self,
        chunk: &[u8],
        range: Range<usize>,
        events: &mut VecDeque<Event>,
    ) -> Result<(), MultipartError> {
        match self.role {
            Role::Attachment => {
                self.push_range(chunk, range, events)?;
                events.push_back(Event::AttachmentEnd);
            }
            Role::Document => {
                let json = self.into_json(chunk, range)?;
                events.push_back(Event::Document(json));
                events.push_back(Event::DocumentEnd);
            }
            Role::DocumentWithAttachments => {
                events.push_back(Event::Document(self.into_json(chunk, range)?));
            }
            Role::Error => events.push_back(Event::ErrorPart(self.into_json(chunk, range)?)),
        }
        Ok(())
    }

    /// Returns the complete JSON, which ends with `chunk[range]`. Avoids a copy if that range is
    /// all of it.
    fn into_json(mut self, chunk: &[u8], range: Range<usize>) -> Result<ByteSpan, MultipartError> {
        if self.json.is_empty() {
            self.check_json_limit(range.len())?;
            return Ok(ByteSpan::InChunk(range));
        }
        self.buffer_json(&chunk[range])?;
        Ok(ByteSpan::Buffered(self.json))
    }

    fn buffer_json(&mut self, bytes: &[u8]) -> Result<(), MultipartError> {
        self.check_json_limit(bytes.len())?;
        self.json.extend_from_slice(bytes);
        Ok(())
    }

    fn check_json_limit(&self, additional_bytes: usize) -> Result<(), MultipartError> {
        if additional_bytes > self.max_json_bytes - self.json.len() {
            return Err(MultipartError::JsonTooLarge);
        }
        Ok(())
    }
}
