//! Passes the attachments in a multipart `_bulk_get` response to the host.
//!
//! The parser returns byte ranges of the chunk that it was given. The reader passes views of the
//! host's original chunk to the host, so attachment data is not copied back out of WebAssembly.

use js_sys::{Function, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::convert;
use super::host::MultipartHost;
use crate::multipart::{ByteSpan, Event, MultipartError, Parser};

struct MultipartReader {
    host: MultipartHost,
    /// The JSON of the document whose attachments are being read.
    current_doc: Option<Uint8Array>,
    /// Takes the bytes of the attachment that is being read.
    write_chunk: Option<Function>,
}

/// Reads a response to its end. The error is what the host has thrown, or the message of a
/// [`MultipartError`].
pub(super) async fn read_multipart(host: MultipartHost, content_type: &str) -> Result<(), JsValue> {
    let mut parser = Parser::new(content_type)?;
    let mut reader = MultipartReader {
        host,
        current_doc: None,
        write_chunk: None,
    };
    loop {
        let chunk = JsFuture::from(reader.host.read_chunk()?).await?;
        if chunk.is_undefined() {
            return Ok(parser.handle_end()?);
        }
        let chunk: Uint8Array = chunk.unchecked_into();
        // The events before a parse error are valid, so process them before returning it.
        let parse_result = parser.handle_chunk(&chunk.to_vec());
        while let Some(event) = parser.poll_event() {
            reader.handle_event(event, &chunk)?;
        }
        parse_result?;
    }
}

impl From<MultipartError> for JsValue {
    fn from(error: MultipartError) -> Self {
        error.to_string().into()
    }
}

impl MultipartReader {
    fn handle_event(&mut self, event: Event, chunk: &Uint8Array) -> Result<(), JsValue> {
        match event {
            Event::Document(span) => self.current_doc = Some(resolve_span(span, chunk)),
            Event::AttachmentStart(headers) => {
                let headers = convert::headers_to_js(&headers);
                self.write_chunk = Some(self.host.open_attachment(&headers)?);
            }
            Event::AttachmentChunk(span) => {
                if let Some(write_chunk) = &self.write_chunk {
                    write_chunk.call1(&JsValue::UNDEFINED, &resolve_span(span, chunk))?;
                }
            }
            Event::DocumentEnd => {
                if let Some(json) = self.current_doc.take() {
                    self.host
                        .end_document(&json)
                        .map_err(|_| MultipartError::UnexpectedPart)?;
                }
            }
            Event::ErrorPart(_) | Event::AttachmentEnd | Event::End => {}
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
