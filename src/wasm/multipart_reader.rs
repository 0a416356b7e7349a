//! Passes the attachments in a multipart `_bulk_get` response to the host.
//!
//! The parser returns byte ranges of the chunk that it was given. The reader passes views of the
//! host's original chunk to the host, so attachment data is not copied back out of WebAssembly.

use js_sys::{Array, Function, Promise, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::convert;
use super::host::HostRequest;
use super::request_task::{ResponseEvent, TaskError};
use crate::multipart::{ByteSpan, Event, MultipartError, Parser};
use crate::request::RevisionResult;

struct MultipartReader<'a> {
    request: &'a HostRequest,
    results: Vec<RevisionResult>,
    /// The promises that [`HostRequest::store_attachments`] has returned.
    pending_stores: Array,
    /// The JSON of the document whose attachments are being read.
    current_doc: Option<Uint8Array>,
    /// Takes the bytes of the attachment that is being read.
    write_chunk: Option<Function>,
}

/// Reads a response to its end or to the first error, and emits the results up to there.
pub(super) async fn read_multipart(
    request: &HostRequest,
    content_type: &str,
    emit: &dyn Fn(ResponseEvent),
) -> Result<(), TaskError> {
    let parser = Parser::new(content_type)?;
    let mut reader = MultipartReader {
        request,
        results: Vec::new(),
        pending_stores: Array::new(),
        current_doc: None,
        write_chunk: None,
    };
    let outcome = reader.read_body(parser, emit).await;
    JsFuture::from(Promise::all(&reader.pending_stores)).await?;
    emit(ResponseEvent::Results(reader.results));
    outcome
}

impl MultipartReader<'_> {
    async fn read_body(
        &mut self,
        mut parser: Parser,
        emit: &dyn Fn(ResponseEvent),
    ) -> Result<(), TaskError> {
        loop {
            let chunk = JsFuture::from(self.request.read_chunk()?).await?;
            if chunk.is_undefined() {
                return Ok(parser.handle_end()?);
            }
            let chunk: Uint8Array = chunk.unchecked_into();
            emit(ResponseEvent::Progress(chunk.length().into()));
            // The events before a parse error are valid, so process them before returning it.
            let parse_result = parser.handle_chunk(&chunk.to_vec());
            while let Some(event) = parser.poll_event() {
                self.handle_event(event, &chunk)?;
            }
            parse_result?;
        }
    }

    fn handle_event(&mut self, event: Event, chunk: &Uint8Array) -> Result<(), TaskError> {
        match event {
            Event::Document(span) => self.current_doc = Some(resolve_span(span, chunk)),
            Event::AttachmentStart(headers) => {
                let headers = convert::headers_to_js(&headers);
                self.write_chunk = Some(self.request.open_attachment(&headers)?);
            }
            Event::AttachmentChunk(span) => {
                if let Some(write_chunk) = &self.write_chunk {
                    write_chunk.call1(&JsValue::UNDEFINED, &resolve_span(span, chunk))?;
                }
            }
            Event::DocumentEnd => {
                if let Some(json) = self.current_doc.take() {
                    let store = self
                        .request
                        .store_attachments(&json)
                        .map_err(|_| MultipartError::UnexpectedPart)?;
                    self.pending_stores.push(&store);
                    self.results.push(RevisionResult::Found);
                }
            }
            Event::ErrorPart(_) => self.results.push(RevisionResult::Error),
            Event::AttachmentEnd | Event::End => {}
        }
        Ok(())
    }
}

/// Returns the bytes of `span`, without copying them if they lie within `chunk`.
fn resolve_span(span: ByteSpan, chunk: &Uint8Array) -> Uint8Array {
    match span {
        ByteSpan::InChunk(range) => chunk.subarray(range.start as u32, range.end as u32),
        ByteSpan::Buffered(bytes) => Uint8Array::from(&bytes[..]),
    }
}
