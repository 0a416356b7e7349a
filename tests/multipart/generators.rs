//! Proptest strategies that generate `_bulk_get` responses, and an encoder that writes them in
//! CouchDB's exact byte layout.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use pouchdb_fast_sync::multipart::AttachmentHeaders;

use crate::harness::Item;

/// Content types for attachments, including malformed ones and those that have a special meaning
/// on other parts.
const ATTACHMENT_CONTENT_TYPES: &[&str] = &[
    "text/plain",
    "application/octet-stream",
    "application/json; error=\"true\"",
    "multipart/mixed; boundary=x",
    "text/plain; charset=\"",
    "",
];

/// A generated attachment. CouchDB always sends a `Content-Length`, but some generated attachments
/// omit it so that the parser has to scan for the delimiter.
#[derive(Debug, Clone)]
struct Attachment {
    headers: AttachmentHeaders,
    data: Vec<u8>,
}

/// A top-level part of a response.
#[derive(Debug, Clone)]
enum Part {
    Document {
        json: String,
        attachments: Vec<Attachment>,
    },
    Error {
        json: String,
    },
}

/// A generated `multipart/mixed` response.
#[derive(Debug, Clone)]
pub(crate) struct Response {
    outer_boundary: String,
    inner_boundary: String,
    parts: Vec<Part>,
}

impl Response {
    /// Returns the boundary that separates the top-level parts.
    pub(crate) fn outer_boundary(&self) -> &str {
        &self.outer_boundary
    }

    /// Returns the value of the `Content-Type` header.
    pub(crate) fn content_type(&self) -> String {
        let escaped = self
            .outer_boundary
            .replace('\\', "\\\\")
            .replace('"', "\\\"");
        format!("multipart/mixed; boundary=\"{escaped}\"")
    }

    /// Returns the response body.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        for part in &self.parts {
            body.extend(format!("\r\n--{}", self.outer_boundary).bytes());
            match part {
                Part::Error { json } => {
                    write_json_part(&mut body, "application/json; error=\"true\"", json);
                }
                Part::Document { json, attachments } if attachments.is_empty() => {
                    write_json_part(&mut body, "application/json", json);
                }
                Part::Document { json, attachments } => {
                    write_related_part(&mut body, &self.inner_boundary, json, attachments);
                }
            }
        }
        body.extend(format!("\r\n--{}--\r\n", self.outer_boundary).bytes());
        body
    }

    /// Returns the items that parsing this response must produce.
    pub(crate) fn expected_items(&self) -> Vec<Item> {
        let mut items = Vec::new();
        for part in &self.parts {
            match part {
                Part::Error { json } => items.push(Item::Error(json.clone().into_bytes())),
                Part::Document { json, attachments } => {
                    items.push(Item::Document(json.clone().into_bytes()));
                    for Attachment { headers, data } in attachments {
                        items.push(Item::Attachment(headers.clone(), data.clone()));
                        items.push(Item::AttachmentEnd);
                    }
                    items.push(Item::DocumentEnd);
                }
            }
        }
        items.push(Item::End);
        items
    }
}

fn write_json_part(body: &mut Vec<u8>, content_type: &str, json: &str) {
    body.extend(format!("\r\nContent-Type: {content_type}\r\n\r\n{json}").bytes());
}

fn write_related_part(body: &mut Vec<u8>, boundary: &str, json: &str, attachments: &[Attachment]) {
    body.extend(b"\r\nX-Doc-Id: a\r\nX-Rev-Id: 1-a");
    body.extend(format!("\r\nContent-Type: multipart/related; boundary={boundary}").bytes());
    body.extend(format!("\r\n\r\n--{boundary}").bytes());
    write_json_part(body, "application/json", json);
    for attachment in attachments {
        body.extend(format!("\r\n--{boundary}").bytes());
        write_attachment_part(body, attachment);
    }
    body.extend(format!("\r\n--{boundary}--").bytes());
}

fn write_attachment_part(body: &mut Vec<u8>, attachment: &Attachment) {
    let headers = &attachment.headers;
    if let Some(filename) = &headers.filename {
        let line = format!("\r\nContent-Disposition: attachment; filename=\"{filename}\"");
        body.extend(line.bytes());
    }
    if let Some(content_type) = &headers.content_type {
        body.extend(format!("\r\nContent-Type: {content_type}").bytes());
    }
    if let Some(length) = headers.content_length {
        body.extend(format!("\r\nContent-Length: {length}").bytes());
    }
    if let Some(encoding) = &headers.content_encoding {
        body.extend(format!("\r\nContent-Encoding: {encoding}").bytes());
    }
    body.extend(b"\r\n\r\n");
    body.extend(&attachment.data);
}

/// Generates responses with random boundaries, and with attachment data that resembles delimiters.
pub(crate) fn arb_response() -> impl Strategy<Value = Response> {
    // The outer boundary is quoted, so it may use more characters than the unquoted inner one.
    let boundaries = ("[ -~]{0,69}[!-~]", "[0-9A-Za-z'()+_,./:=?-]{1,70}");
    boundaries
        .prop_filter("boundaries must differ", |(outer, inner)| outer != inner)
        .prop_flat_map(|(outer_boundary, inner_boundary)| {
            let parts = vec(arb_part(&outer_boundary, &inner_boundary), 0..5);
            parts.prop_map(move |parts| Response {
                outer_boundary: outer_boundary.clone(),
                inner_boundary: inner_boundary.clone(),
                parts,
            })
        })
}

fn arb_part(outer_boundary: &str, inner_boundary: &str) -> impl Strategy<Value = Part> + use<> {
    // The parser does not validate JSON, so any text in braces will do.
    let json_pattern = "\\{\"[ -~é\n-]{0,40}\"\\}";
    let attachments = vec(arb_attachment(outer_boundary, inner_boundary), 0..4);
    prop_oneof![
        1 => json_pattern.prop_map(|json| Part::Error { json }),
        4 => (json_pattern, attachments)
            .prop_map(|(json, attachments)| Part::Document { json, attachments }),
    ]
}

fn arb_attachment(
    outer_boundary: &str,
    inner_boundary: &str,
) -> impl Strategy<Value = Attachment> + use<> {
    let delimiter = format!("\r\n--{inner_boundary}").into_bytes();
    let fields = (
        proptest::option::weighted(0.9, arb_filename()),
        proptest::option::weighted(0.9, select(ATTACHMENT_CONTENT_TYPES)),
        any::<bool>(),
        proptest::bool::weighted(0.7),
        arb_attachment_data(outer_boundary, inner_boundary),
    );
    fields.prop_map(
        move |(filename, content_type, is_gzip, send_length, data)| {
            // Data that contains the delimiter can only be parsed with a `Content-Length`.
            let needs_length = data
                .windows(delimiter.len())
                .any(|bytes| bytes == delimiter);
            let headers = AttachmentHeaders {
                filename,
                content_type: content_type.map(str::to_owned),
                content_encoding: is_gzip.then(|| "gzip".to_owned()),
                content_length: (send_length || needs_length).then_some(data.len() as u64),
            };
            Attachment { headers, data }
        },
    )
}

/// Generates filenames that may contain anything except CRLF, which would end the header.
fn arb_filename() -> impl Strategy<Value = String> {
    let character = prop_oneof![
        4 => any::<char>(),
        1 => select(&['"', '\\', '%', '+', '/', ';', '=', '\r', '\n', ' '][..]),
    ];
    vec(character, 0..12)
        .prop_map(String::from_iter)
        .prop_filter("must not contain CRLF", |name| !name.contains("\r\n"))
}

/// Generates a mix of random bytes, line breaks, dashes, and partial or complete delimiters.
fn arb_attachment_data(
    outer_boundary: &str,
    inner_boundary: &str,
) -> impl Strategy<Value = Vec<u8>> + use<> {
    let fragment = prop_oneof![
        2 => select(&["\r", "\n", "\r\n", "-", "--", "\r\n--", "\r\n\r\n"][..])
            .prop_map(|text| text.as_bytes().to_vec()),
        2 => arb_delimiter_prefix(inner_boundary),
        1 => arb_delimiter_prefix(outer_boundary),
        2 => vec(any::<u8>(), 0..20),
    ];
    vec(fragment, 0..12).prop_map(|fragments| fragments.concat())
}

/// Generates any prefix of the closing delimiter line for `boundary`, up to the complete line.
fn arb_delimiter_prefix(boundary: &str) -> impl Strategy<Value = Vec<u8>> + use<> {
    let line = format!("\r\n--{boundary}--\r\n").into_bytes();
    (0..=line.len()).prop_map(move |len| line[..len].to_vec())
}
