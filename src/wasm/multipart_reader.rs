//! Reads a multipart `_bulk_get` response into the shape of a JSON one.
//!
//! The parser returns byte ranges of the chunk that it was given. The reader passes views of the
//! host's original chunk to the host, so attachment data is not copied back out of WebAssembly.

use js_sys::{Array, Object, Promise, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::convert::{self, BulkGetItem, BulkGetResult};
use super::host::{AttachmentBuffer, Host, error_with_kind};
use super::http::{HttpResponse, ParsedResponse, parse_json};
use crate::error::{FetchError, FetchErrorKind};
use crate::multipart::{
    AttachmentHeaders, ByteSpan, Event, MultipartError, Parser, match_attachments,
};

#[wasm_bindgen]
extern "C" {
    /// A parsed JSON part, or a value inside one. The getters throw if it is `null`.
    type JsonValue;

    /// The ID of a document.
    #[wasm_bindgen(method, catch, getter, js_name = _id)]
    fn doc_id(this: &JsonValue) -> Result<JsValue, JsValue>;

    /// The ID of the document that an error part refers to.
    #[wasm_bindgen(method, catch, getter, js_name = id)]
    fn error_doc_id(this: &JsonValue) -> Result<JsValue, JsValue>;

    /// The attachments of a document, by name.
    #[wasm_bindgen(method, catch, getter, js_name = _attachments)]
    fn attachments(this: &JsonValue) -> Result<JsValue, JsValue>;

    /// Whether the data of an entry of `_attachments` follows in a MIME part.
    #[wasm_bindgen(method, catch, getter)]
    fn follows(this: &JsonValue) -> Result<JsValue, JsValue>;
}

/// The MIME part of an attachment, with the data received so far.
struct AttachmentPart {
    headers: AttachmentHeaders,
    buffer: AttachmentBuffer,
}

struct MultipartReader<'a> {
    host: &'a Host,
    results: Vec<BulkGetResult>,
    /// The promises that [`Host::finish_attachment`] has returned.
    attachment_promises: Array,
    /// The document whose attachments are being read.
    current_doc: Option<JsonValue>,
    /// The attachments of `current_doc` so far.
    current_parts: Vec<AttachmentPart>,
}

/// Reads `response` to its end or to the first error, and calls `on_progress` with the size in
/// bytes of each chunk. An error in the body is returned as [`ParsedResponse::trailing_error`].
///
/// # Errors
///
/// Fails if `content_type` is invalid, or if the host fails to store an attachment.
pub(super) async fn read_multipart(
    host: &Host,
    response: &HttpResponse,
    content_type: &str,
    on_progress: impl Fn(u64),
) -> Result<ParsedResponse, FetchError> {
    let parser = Parser::new(content_type)?;
    let mut reader = MultipartReader {
        host,
        results: Vec::new(),
        attachment_promises: Array::new(),
        current_doc: None,
        current_parts: Vec::new(),
    };
    let outcome = reader.read_body(response, parser, on_progress).await;
    JsFuture::from(Promise::all(&reader.attachment_promises))
        .await
        .map_err(attachment_error)?;
    Ok(ParsedResponse {
        body: convert::bulk_get_body_to_js(&reader.results),
        trailing_error: outcome.err(),
    })
}

impl MultipartReader<'_> {
    async fn read_body(
        &mut self,
        response: &HttpResponse,
        mut parser: Parser,
        on_progress: impl Fn(u64),
    ) -> Result<(), FetchError> {
        let body = self
            .host
            .open_body(response.as_js())
            .map_err(network_error)?;
        loop {
            let chunk = JsFuture::from(self.host.read_chunk(&body))
                .await
                .map_err(network_error)?;
            let Ok(chunk) = chunk.dyn_into::<Uint8Array>() else {
                return Ok(parser.handle_end()?);
            };
            on_progress(chunk.length().into());
            // The events before a parse error are valid, so process them before returning it.
            let parse_result = parser.handle_chunk(&chunk.to_vec());
            while let Some(event) = parser.poll_event() {
                self.handle_event(event, &chunk)?;
            }
            parse_result?;
        }
    }

    fn handle_event(&mut self, event: Event, chunk: &Uint8Array) -> Result<(), FetchError> {
        match event {
            Event::Document(span) => {
                self.current_doc = Some(self.parse_json_part(span, chunk)?);
                self.current_parts.clear();
            }
            Event::AttachmentStart(headers) => {
                let length = headers.content_length.map(|length| length as f64);
                let buffer = self.host.create_attachment_buffer(length);
                self.current_parts.push(AttachmentPart { headers, buffer });
            }
            Event::AttachmentChunk(span) => {
                if let Some(part) = self.current_parts.last() {
                    self.host
                        .append_attachment_chunk(&part.buffer, &resolve_span(span, chunk));
                }
            }
            Event::DocumentEnd => {
                if let Some(doc) = self.current_doc.take() {
                    self.finish_attachments(&doc)?;
                    self.results.push(BulkGetResult {
                        id: doc.doc_id().unwrap_or_default(),
                        docs: [BulkGetItem::Ok(doc.into())],
                    });
                }
            }
            Event::ErrorPart(span) => {
                let error = self.parse_json_part(span, chunk)?;
                self.results.push(BulkGetResult {
                    id: error.error_doc_id().unwrap_or_default(),
                    docs: [BulkGetItem::Error(error.into())],
                });
            }
            Event::AttachmentEnd | Event::End => {}
        }
        Ok(())
    }

    fn parse_json_part(&self, span: ByteSpan, chunk: &Uint8Array) -> Result<JsonValue, FetchError> {
        let text = self.host.decode_utf8(&resolve_span(span, chunk));
        parse_json(&text)
            .map(JsCast::unchecked_into)
            .map_err(|_| FetchError::new(FetchErrorKind::Attachment, "a document part is not JSON"))
    }

    /// Matches the received parts to the attachments of `doc`, and has the host store their data.
    fn finish_attachments(&self, doc: &JsonValue) -> Result<(), FetchError> {
        let declared = attachments_that_follow(doc);
        let declared_names: Vec<_> = declared.iter().map(|(name, _)| name.as_str()).collect();
        let part_filenames: Vec<_> = self
            .current_parts
            .iter()
            .map(|part| part.headers.filename.as_deref())
            .collect();
        let declared_indices = match_attachments(&declared_names, &part_filenames)?;
        for (part, index) in self.current_parts.iter().zip(declared_indices) {
            let (_, attachment) = &declared[index];
            let encoding = part.headers.content_encoding.as_deref();
            let promise = self
                .host
                .finish_attachment(attachment, &part.buffer, encoding)
                .map_err(attachment_error)?;
            self.attachment_promises.push(&promise);
        }
        Ok(())
    }
}

/// Returns the name and the entry of each attachment of `doc` that has `follows: true`.
fn attachments_that_follow(doc: &JsonValue) -> Vec<(String, JsonValue)> {
    let attachments = doc.attachments().unwrap_or_default();
    if !attachments.is_object() {
        return Vec::new();
    }
    Object::entries(attachments.unchecked_ref::<Object>())
        .iter()
        .filter_map(|entry| {
            let entry: Array = entry.unchecked_into();
            let name = entry.get(0).as_string()?;
            let attachment: JsonValue = entry.get(1).unchecked_into();
            let follows = attachment.follows().ok()?.is_truthy();
            follows.then_some((name, attachment))
        })
        .collect()
}

/// Returns the bytes of `span`, without copying them if they lie within `chunk`.
fn resolve_span(span: ByteSpan, chunk: &Uint8Array) -> Uint8Array {
    match span {
        ByteSpan::InChunk(range) => chunk.subarray(range.start as u32, range.end as u32),
        ByteSpan::Buffered(bytes) => Uint8Array::from(&bytes[..]),
    }
}

fn network_error(thrown: JsValue) -> FetchError {
    error_with_kind(FetchErrorKind::Network, &thrown)
}

fn attachment_error(thrown: JsValue) -> FetchError {
    error_with_kind(FetchErrorKind::Attachment, &thrown)
}

impl From<MultipartError> for FetchError {
    fn from(error: MultipartError) -> Self {
        Self::new(FetchErrorKind::Attachment, error.code())
    }
}
