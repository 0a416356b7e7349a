//! A streaming parser for CouchDB's `multipart/mixed` responses to `POST /{db}/_bulk_get`.
//!
//! The parser does no I/O. Pass each chunk of the response body to [`Parser::handle_chunk`], call
//! [`Parser::poll_event`] until it returns `None`, and call [`Parser::handle_end`] after the last
//! chunk. The parsed content does not depend on how the body is split into chunks.
//!
//! ```
//! use pouchdb_fast_sync::multipart::{ByteSpan, Event, Parser};
//!
//! let mut parser = Parser::new("multipart/mixed; boundary=\"-b\"")?;
//! let chunk = b"\r\n---b\r\nContent-Type: application/json\r\n\r\n{}\r\n---b--\r\n";
//! parser.handle_chunk(chunk)?;
//! assert_eq!(parser.poll_event(), Some(Event::Document(ByteSpan::InChunk(42..44))));
//! assert_eq!(parser.poll_event(), Some(Event::DocumentEnd));
//! assert_eq!(parser.poll_event(), Some(Event::End));
//! parser.handle_end()?;
//! # Ok::<(), pouchdb_fast_sync::multipart::MultipartError>(())
//! ```
//!
//! # Response format
//!
//! The syntax, and the terms *boundary*, *delimiter*, *preamble* and *epilogue*, are defined in
//! [RFC 2046, section 5.1.1][rfc]. CouchDB writes three kinds of top-level part:
//!
//! | `Content-Type`                   | Content                                         |
//! |----------------------------------|-------------------------------------------------|
//! | `application/json`               | A document without attachment data              |
//! | `application/json; error="true"` | An error for one requested revision             |
//! | `multipart/related`              | A document's JSON, then one part per attachment |
//!
//! The last kind is written by `couch_doc:doc_to_multi_part_stream`, which calls
//! `couch_httpd_multipart:encode_multipart_stream`.
//!
//! Parts arrive in request order, but the response does not say how many to expect. The caller
//! must check their number, the document IDs and the attachment digests. The caller also parses
//! the JSON and decompresses gzip-encoded attachments.
//!
//! # Where a part ends
//!
//! If a part has a `Content-Length`, the parser reads that many bytes without scanning them, so
//! they may contain the delimiter. A delimiter must follow immediately. A part without a
//! `Content-Length` ends at the first delimiter.
//!
//! Ambiguous input is always an error. Documents that were complete before the error are valid,
//! and the caller can fetch the rest without multipart.
//!
//! [rfc]: https://www.rfc-editor.org/rfc/rfc2046#section-5.1.1

mod body;
mod delimiter;
mod error;
mod event;
mod header;
mod nesting;

use std::collections::VecDeque;

use body::{Body, Role};
use header::MediaType;
use nesting::{Level, Nesting, PartContent};

pub use error::MultipartError;
pub use event::{AttachmentHeaders, ByteSpan, Event};

/// The line ending of delimiters and headers.
const CRLF: &[u8] = b"\r\n";

/// Limits on how much the parser buffers for a single part.
///
/// Attachments are streamed and completed parts are not retained, so there is no limit on the size
/// of an attachment or on the number of parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum size of a part's headers in bytes, including the line break before the first header
    /// and the empty line after the last.
    ///
    /// Defaults to 64 KiB, which leaves ample room for the one document ID or attachment name that
    /// the headers contain. CouchDB does not limit the length of either by default.
    pub max_header_bytes: usize,
    /// Maximum size of the JSON of a document or an error, in bytes.
    ///
    /// Defaults to 512 MiB. That is about V8's maximum string length, so larger input could not be
    /// passed to `JSON.parse`.
    pub max_json_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_header_bytes: 64 * 1024,
            max_json_bytes: 512 * 1024 * 1024,
        }
    }
}

/// Parses the body of one response. See the [module documentation](self) for an example.
#[derive(Debug)]
pub struct Parser {
    limits: Limits,
    nesting: Nesting,
    state: State,
    events: VecDeque<Event>,
}

#[derive(Debug)]
enum State {
    /// Skipping a preamble, or the epilogue of a nested multipart, up to the next delimiter.
    SeekingDelimiter(Skip),
    /// Reading the CRLF or `--` that follows a delimiter.
    Suffix(Suffix),
    /// Reading a part's headers. Holds the bytes so far, starting with the preceding CRLF.
    Headers(Vec<u8>),
    /// Reading a part's body.
    Body(Body),
    /// The closing delimiter of the response has been read. Further input is ignored.
    Done,
    /// Parsing has failed. Further calls return the same error.
    Failed(MultipartError),
}

/// What may be skipped on the way to a delimiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Skip {
    /// Any bytes. This applies only to the preamble of the response.
    Anything,
    /// Whitespace only. This applies to the preamble and epilogue of a nested multipart, where
    /// text would suggest that the parser has lost track of the structure.
    Whitespace,
}

/// Progress through the bytes that follow a delimiter.
#[derive(Debug)]
enum Suffix {
    /// No byte has been read yet.
    Start,
    /// After a space or tab, which RFC 2046 allows as "transport padding".
    AfterPadding,
    /// After the CR of the line ending.
    AfterCarriageReturn,
    /// After the first dash of a closing delimiter's `--`.
    AfterDash,
}

/// The next state, and the offset of the first unread byte in the chunk.
type StepResult = Result<(State, usize), MultipartError>;

impl Parser {
    /// Creates a parser with the default [`Limits`]. `content_type` is the value of the response's
    /// `Content-Type` header, such as `multipart/mixed; boundary="abc"`.
    ///
    /// # Errors
    ///
    /// - [`MultipartError::ContentType`] if the type is not `multipart/*`, or if the boundary is
    ///   missing or invalid.
    /// - [`MultipartError::BadHeader`] if a quoted parameter has no closing quote.
    pub fn new(content_type: &str) -> Result<Self, MultipartError> {
        Self::with_limits(content_type, Limits::default())
    }

    /// Creates a parser with custom limits.
    ///
    /// # Errors
    ///
    /// See [`Parser::new`].
    pub fn with_limits(content_type: &str, limits: Limits) -> Result<Self, MultipartError> {
        let MediaType::Multipart { boundary } = header::parse_content_type(content_type)? else {
            return Err(MultipartError::ContentType);
        };
        Ok(Self {
            limits,
            nesting: Nesting::new(&boundary)?,
            state: State::SeekingDelimiter(Skip::Anything),
            events: VecDeque::new(),
        })
    }

    /// Parses the next chunk of the response body and queues the resulting events.
    ///
    /// Drain the queue with [`Parser::poll_event`] after every call. Do so even after an error,
    /// because the events that preceded the error are valid.
    ///
    /// # Errors
    ///
    /// Returns [`MultipartError::Undrained`] if events from the previous chunk are still queued,
    /// and another [`MultipartError`] if the input is malformed or exceeds the [`Limits`]. Errors
    /// are permanent: every later call returns the same error.
    // Browsers do not switch a WebAssembly function to optimized code while it is running. Keep
    // this hot loop out of its async caller so that it is optimized separately.
    #[inline(never)]
    pub fn handle_chunk(&mut self, chunk: &[u8]) -> Result<(), MultipartError> {
        if let State::Failed(error) = self.state {
            return Err(error);
        }
        if !self.events.is_empty() {
            return self.fail(MultipartError::Undrained);
        }
        let mut offset = 0;
        while offset < chunk.len() {
            match self.step(chunk, offset) {
                Ok((next_state, next_offset)) => {
                    self.state = next_state;
                    offset = next_offset;
                }
                Err(error) => return self.fail(error),
            }
        }
        Ok(())
    }

    /// Signals the end of the response body and checks that it was complete. Queues no events.
    ///
    /// # Errors
    ///
    /// Returns the earlier error if parsing has already failed, and otherwise
    /// [`MultipartError::Truncated`] if the closing delimiter is missing. That includes an empty
    /// body: CouchDB sends one for an empty request, but it looks the same as a truncated response.
    pub fn handle_end(&mut self) -> Result<(), MultipartError> {
        match self.state {
            State::Done => Ok(()),
            State::Failed(error) => Err(error),
            _ => self.fail(MultipartError::Truncated),
        }
    }

    /// Returns the next event from the most recent chunk, or `None` if the queue is empty.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn fail(&mut self, error: MultipartError) -> Result<(), MultipartError> {
        self.state = State::Failed(error);
        Err(error)
    }

    /// Consumes at least one byte of `chunk[offset..]`, which must not be empty. Moves the current
    /// state out of `self`, so the caller must store the next one.
    fn step(&mut self, chunk: &[u8], offset: usize) -> StepResult {
        match std::mem::replace(&mut self.state, State::Done) {
            State::SeekingDelimiter(skip) => self.seek_delimiter(skip, chunk, offset),
            State::Suffix(suffix) => Ok((self.read_suffix(suffix, chunk[offset])?, offset + 1)),
            State::Headers(buffer) => self.read_headers(buffer, chunk, offset),
            State::Body(body) => self.read_body(body, chunk, offset),
            State::Done => Ok((State::Done, chunk.len())),
            State::Failed(error) => Err(error),
        }
    }

    fn seek_delimiter(&mut self, skip: Skip, chunk: &[u8], offset: usize) -> StepResult {
        let delimiter = self.nesting.delimiter_mut();
        let scan = delimiter.scan(chunk, offset);
        let mut skipped = delimiter
            .prefix(scan.released_len)
            .iter()
            .chain(&chunk[scan.data]);
        if skip == Skip::Whitespace && !skipped.all(u8::is_ascii_whitespace) {
            return Err(MultipartError::StrayBytes);
        }
        Ok(match scan.delimiter_end {
            Some(end) => (State::Suffix(Suffix::Start), end),
            None => (State::SeekingDelimiter(skip), chunk.len()),
        })
    }

    fn read_suffix(&mut self, suffix: Suffix, byte: u8) -> Result<State, MultipartError> {
        use Suffix::{AfterCarriageReturn, AfterDash, AfterPadding, Start};

        match (suffix, byte) {
            (Start, b'-') => Ok(State::Suffix(AfterDash)),
            (AfterDash, b'-') => self.close_multipart(),
            (Start | AfterPadding, b' ' | b'\t') => Ok(State::Suffix(AfterPadding)),
            (Start | AfterPadding, b'\r') => Ok(State::Suffix(AfterCarriageReturn)),
            (AfterCarriageReturn, b'\n') => Ok(State::Headers(CRLF.to_vec())),
            _ => Err(MultipartError::BadDelimiter),
        }
    }

    /// Handles a closing delimiter, which ends either a document or the whole response.
    fn close_multipart(&mut self) -> Result<State, MultipartError> {
        match self.nesting.close_innermost()? {
            Level::Nested => {
                self.events.push_back(Event::DocumentEnd);
                Ok(State::SeekingDelimiter(Skip::Whitespace))
            }
            Level::Outer => {
                self.events.push_back(Event::End);
                Ok(State::Done)
            }
        }
    }

    fn read_headers(&mut self, mut buffer: Vec<u8>, chunk: &[u8], mut offset: usize) -> StepResult {
        loop {
            let unread = &chunk[offset..];
            let line_feed = unread.iter().position(|&byte| byte == b'\n');
            let line_len = line_feed.map_or(unread.len(), |index| index + 1);
            if buffer.len() + line_len > self.limits.max_header_bytes {
                return Err(MultipartError::HeaderTooLarge);
            }
            buffer.extend_from_slice(&unread[..line_len]);
            offset += line_len;
            if buffer.ends_with(header::END_OF_HEADERS) {
                return Ok((self.begin_part(&buffer)?, offset));
            }
            if line_feed.is_none() {
                return Ok((State::Headers(buffer), offset));
            }
        }
    }

    /// Parses a part's complete headers and returns the state in which to read its content.
    fn begin_part(&mut self, raw_headers: &[u8]) -> Result<State, MultipartError> {
        let headers = header::parse_headers(raw_headers)?;
        let content_length = headers.content_length;
        let role = if self.nesting.expects_attachment() {
            self.events.push_back(Event::AttachmentStart(headers));
            Role::Attachment
        } else {
            let content_type = headers.content_type.ok_or(MultipartError::UnexpectedPart)?;
            let media_type = header::parse_content_type(&content_type)?;
            match self.nesting.enter_part(media_type)? {
                PartContent::Body(role) => role,
                PartContent::Multipart => return Ok(State::SeekingDelimiter(Skip::Whitespace)),
            }
        };
        self.nesting.delimiter_mut().reset();
        let body = Body::new(role, content_length, self.limits.max_json_bytes);
        Ok(State::Body(body))
    }

    fn read_body(&mut self, mut body: Body, chunk: &[u8], offset: usize) -> StepResult {
        let delimiter = self.nesting.delimiter_mut();
        let (data, delimiter_end) = match body.remaining_bytes() {
            // The declared length has been read, so the delimiter must come next.
            Some(0) => (offset..offset, delimiter.match_exact(chunk, offset)?),
            // Read up to the declared length without scanning.
            Some(remaining_bytes) => {
                let available_bytes = (chunk.len() - offset) as u64;
                let end = offset + remaining_bytes.min(available_bytes) as usize;
                body.push_range(chunk, offset..end, &mut self.events)?;
                return Ok((State::Body(body), end));
            }
            // There is no `Content-Length`, so the first delimiter ends the part.
            None => {
                let scan = delimiter.scan(chunk, offset);
                body.push_released(delimiter.prefix(scan.released_len), &mut self.events)?;
                (scan.data, scan.delimiter_end)
            }
        };
        match delimiter_end {
            Some(end) => {
                body.finish(chunk, data, &mut self.events)?;
                Ok((State::Suffix(Suffix::Start), end))
            }
            None => {
                body.push_range(chunk, data, &mut self.events)?;
                Ok((State::Body(body), chunk.len()))
            }
        }
    }
}
