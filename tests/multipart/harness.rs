//! Runs the parser over a list of chunks and collects its output in a form that does not depend on
//! the chunk boundaries, so that two runs can be compared.
//!
//! The harness also asserts the invariants that must hold for any input, valid or not. The fuzz
//! target includes this file for that reason.

use pouchdb_fast_sync::multipart::{AttachmentHeaders, ByteSpan, Event, MultipartError, Parser};

/// The most attachment data, in bytes, that the parser may buffer. This is the length of the
/// longest delimiter: CRLF, two dashes and a boundary of 70 characters.
const MAX_BUFFERED_ATTACHMENT_BYTES: usize = 74;

/// A parser event with its bytes copied out. The chunks of an attachment are joined into one item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Item {
    Document(Vec<u8>),
    Attachment(AttachmentHeaders, Vec<u8>),
    AttachmentEnd,
    DocumentEnd,
    Error(Vec<u8>),
    End,
}

/// The items that the parser produced for a stream, and its final result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ParseOutput {
    pub(crate) items: Vec<Item>,
    pub(crate) result: Result<(), MultipartError>,
}

/// Parses `chunks` up to their end or the first error. Panics if the parser violates an invariant.
pub(crate) fn parse<'a>(
    content_type: &str,
    chunks: impl IntoIterator<Item = &'a [u8]>,
) -> ParseOutput {
    let mut items = Vec::new();
    let result = Parser::new(content_type).and_then(|mut parser| {
        for chunk in chunks {
            let result = parser.handle_chunk(chunk);
            while let Some(event) = parser.poll_event() {
                record_event(&mut items, event, chunk);
            }
            if result.is_err() {
                assert_eq!(parser.handle_chunk(b""), result, "errors must be permanent");
                assert_eq!(parser.handle_end(), result, "errors must be permanent");
            }
            result?;
        }
        let result = parser.handle_end();
        assert_eq!(parser.poll_event(), None, "handle_end must not emit events");
        result
    });
    if items.last() == Some(&Item::End) {
        assert!(result.is_ok(), "input after the End event must be ignored");
    } else {
        assert!(result.is_err(), "a stream without an End event must fail");
    }
    ParseOutput { items, result }
}

fn record_event(items: &mut Vec<Item>, event: Event, chunk: &[u8]) {
    assert_valid_order(items.last(), &event);
    match event {
        Event::Document(json) => items.push(Item::Document(copy_span(json, chunk))),
        Event::ErrorPart(json) => items.push(Item::Error(copy_span(json, chunk))),
        Event::AttachmentStart(headers) => items.push(Item::Attachment(headers, Vec::new())),
        Event::AttachmentChunk(span) => {
            if let ByteSpan::Buffered(buffered) = &span {
                assert!(
                    buffered.len() <= MAX_BUFFERED_ATTACHMENT_BYTES,
                    "the parser buffered {} bytes of attachment data",
                    buffered.len()
                );
            }
            let bytes = copy_span(span, chunk);
            assert!(!bytes.is_empty(), "attachment chunks must not be empty");
            if let Some(Item::Attachment(_, data)) = items.last_mut() {
                data.extend(bytes);
            }
        }
        Event::AttachmentEnd => {
            if let Some(Item::Attachment(headers, data)) = items.last() {
                let actual_length = data.len() as u64;
                assert_eq!(
                    actual_length,
                    headers.content_length.unwrap_or(actual_length),
                    "a complete attachment must match its Content-Length"
                );
            }
            items.push(Item::AttachmentEnd);
        }
        Event::DocumentEnd => items.push(Item::DocumentEnd),
        Event::End => items.push(Item::End),
    }
}

/// Asserts that `event` may follow `previous` in the grammar that is documented on [`Event`].
fn assert_valid_order(previous: Option<&Item>, event: &Event) {
    let is_valid = match event {
        Event::Document(_) | Event::ErrorPart(_) | Event::End => {
            matches!(previous, None | Some(Item::DocumentEnd | Item::Error(_)))
        }
        Event::AttachmentStart(_) | Event::DocumentEnd => {
            matches!(previous, Some(Item::Document(_) | Item::AttachmentEnd))
        }
        Event::AttachmentChunk(_) | Event::AttachmentEnd => {
            matches!(previous, Some(Item::Attachment(..)))
        }
    };
    assert!(is_valid, "{event:?} must not follow {previous:?}");
}

fn copy_span(span: ByteSpan, chunk: &[u8]) -> Vec<u8> {
    match span {
        ByteSpan::InChunk(range) => chunk[range].to_vec(),
        ByteSpan::Buffered(bytes) => bytes,
    }
}

/// Splits `stream` into chunks, cycling through `chunk_sizes` (in bytes). A size of 0 counts as 1.
/// If `chunk_sizes` is empty, the stream is returned as a single chunk.
pub(crate) fn split_into_chunks<'a>(mut stream: &'a [u8], chunk_sizes: &[usize]) -> Vec<&'a [u8]> {
    let mut chunks = Vec::new();
    let mut sizes = chunk_sizes.iter().cycle();
    while !stream.is_empty() {
        let size = sizes.next().map_or(stream.len(), |&size| size.max(1));
        let (chunk, rest) = stream.split_at(size.min(stream.len()));
        chunks.push(chunk);
        stream = rest;
    }
    chunks
}
