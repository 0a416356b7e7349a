//! Parses every multipart response in the fixtures that were recorded from CouchDB 3.5.2.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use proptest::test_runner::{Config, TestRunner};
use serde_json::Value;

use pouchdb_fast_sync::multipart::{AttachmentHeaders, MultipartError};

use crate::harness::{Item, ParseOutput, parse, split_into_chunks};

/// A recorded multipart response.
struct Recording {
    name: String,
    content_type: String,
    body: Vec<u8>,
}

/// Loads all multipart responses, including the empty one that CouchDB sends for an empty request.
fn load_recordings() -> Vec<Recording> {
    let fixtures = include_str!("../fixtures/couchdb-3.5.2.json");
    let exchanges: Vec<Value> = serde_json::from_str(fixtures).unwrap();
    let recordings: Vec<Recording> = exchanges.iter().filter_map(extract_recording).collect();
    assert_eq!(recordings.len(), 5, "wrong number of multipart recordings");
    recordings
}

/// Returns the response of a recorded HTTP exchange, or `None` if it is not multipart.
fn extract_recording(exchange: &Value) -> Option<Recording> {
    let response = &exchange["response"];
    let content_type = response["headers"]["content-type"].as_str()?;
    let body = match response["bodyBase64"].as_str() {
        Some(encoded) => BASE64_STANDARD.decode(encoded).unwrap(),
        None => response["body"].as_str()?.as_bytes().to_vec(),
    };
    content_type.starts_with("multipart/").then(|| Recording {
        name: exchange["name"].as_str().unwrap_or_default().to_owned(),
        content_type: content_type.to_owned(),
        body,
    })
}

/// Parses a recording as a single chunk. Asserts that parsing fails only for an empty body, and
/// returns `None` in that case.
fn parse_recording(recording: &Recording) -> Option<ParseOutput> {
    let output = parse(&recording.content_type, [&recording.body[..]]);
    let is_empty = recording.body.is_empty();
    assert_eq!(output.result.is_err(), is_empty, "{}", recording.name);
    (!is_empty).then_some(output)
}

#[test]
fn parses_identically_when_split_in_two_at_any_offset() {
    for recording in load_recordings() {
        let Some(expected) = parse_recording(&recording) else {
            continue;
        };
        for offset in 0..=recording.body.len() {
            let (first, second) = recording.body.split_at(offset);
            let output = parse(&recording.content_type, [first, second]);
            assert_eq!(output, expected, "{} split at {offset}", recording.name);
        }
    }
}

#[test]
fn parses_identically_with_fixed_and_random_chunk_sizes() {
    let mut runner = TestRunner::new(Config::with_cases(100));
    for recording in load_recordings() {
        let Some(expected) = parse_recording(&recording) else {
            continue;
        };
        let assert_same_output = |chunk_sizes: &[usize]| {
            let chunks = split_into_chunks(&recording.body, chunk_sizes);
            let output = parse(&recording.content_type, chunks);
            assert_eq!(
                output, expected,
                "{} with chunk sizes {chunk_sizes:?}",
                recording.name
            );
        };
        for chunk_size in 1..100 {
            assert_same_output(&[chunk_size]);
        }
        let random_sizes = proptest::collection::vec(1usize..400, 1..12);
        runner
            .run(&random_sizes, |chunk_sizes| {
                assert_same_output(&chunk_sizes);
                Ok(())
            })
            .unwrap();
    }
}

#[test]
fn reports_truncation_at_any_offset() {
    for recording in load_recordings() {
        // The final CRLF is optional, so the body is complete without it.
        for len in 0..recording.body.len().saturating_sub("\r\n".len()) {
            let output = parse(&recording.content_type, [&recording.body[..len]]);
            assert_eq!(
                output.result,
                Err(MultipartError::Truncated),
                "first {len} bytes"
            );
        }
    }
}

/// The recorded request lists five existing revisions, followed by one that does not exist.
#[test]
fn emits_documents_attachments_and_errors_in_request_order() {
    let recording = load_recordings()
        .into_iter()
        .find(|recording| recording.name == "bulk-get-multipart-mixed")
        .unwrap();
    let output = parse_recording(&recording).unwrap();
    let descriptions: Vec<String> = output.items.iter().filter_map(describe_item).collect();
    let expected = [
        "document attached",
        "attachment note.txt, 38 bytes, encoding gzip",
        "attachment pixel.bin, 10 bytes",
        "attachment empty.txt, 20 bytes, encoding gzip",
        "end of document",
        "document plain",
        "end of document",
        "document attached-one",
        "attachment dir/a+b %é.txt, 28 bytes, encoding gzip",
        "end of document",
        "document conflicted",
        "end of document",
        "document gone",
        "end of document",
        "error not_found",
        "end of response",
    ];
    assert_eq!(descriptions, expected);

    // `pixel.bin` is the only attachment that is not compressed.
    let pixel_data = output.items.iter().find_map(|item| match item {
        Item::Attachment(headers, data) if headers.content_encoding.is_none() => Some(data),
        _ => None,
    });
    assert_eq!(pixel_data.unwrap(), b"\x00\x01\x02\xfa\xfb\r\n--\xff");
}

/// Returns a one-line description of `item`, or `None` for `AttachmentEnd`.
fn describe_item(item: &Item) -> Option<String> {
    let read_field = |json: &[u8], name: &str| {
        let object: Value = serde_json::from_slice(json).unwrap();
        object[name].as_str().unwrap_or_default().to_owned()
    };
    let description = match item {
        Item::Document(json) => format!("document {}", read_field(json, "_id")),
        Item::Error(json) => format!("error {}", read_field(json, "error")),
        Item::Attachment(headers, data) => {
            let filename = headers.filename.as_deref().unwrap_or_default();
            let summary = format!("attachment {filename}, {} bytes", data.len());
            match &headers.content_encoding {
                Some(encoding) => format!("{summary}, encoding {encoding}"),
                None => summary,
            }
        }
        Item::AttachmentEnd => return None,
        Item::DocumentEnd => "end of document".to_owned(),
        Item::End => "end of response".to_owned(),
    };
    Some(description)
}

#[test]
fn attachment_parts_agree_with_their_entries_in_the_document() {
    let mut attachment_count = 0;
    for output in load_recordings().iter().filter_map(parse_recording) {
        for document_items in output.items.split(|item| *item == Item::DocumentEnd) {
            if let [Item::Document(json), attachment_items @ ..] = document_items {
                attachment_count += assert_parts_match_entries(json, attachment_items);
            }
        }
    }
    // Three of the recordings contain attachments.
    assert_eq!(attachment_count, 4 + 4 + 3);
}

/// Asserts that each attachment in `items` has the name, content type, encoding and length of its
/// `_attachments` entry in `document_json`. Returns the number of attachments.
fn assert_parts_match_entries(document_json: &[u8], items: &[Item]) -> usize {
    let document: Value = serde_json::from_slice(document_json).unwrap();
    let entries: Vec<(&String, &Value)> = document["_attachments"]
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, entry)| entry["follows"] == true)
        .collect();
    let parts: Vec<(&AttachmentHeaders, &Vec<u8>)> = items
        .iter()
        .filter_map(|item| match item {
            Item::Attachment(headers, data) => Some((headers, data)),
            _ => None,
        })
        .collect();

    assert_eq!(parts.len(), entries.len());

    for (name, entry) in entries {
        let (headers, data) = parts
            .iter()
            .find(|(headers, _)| headers.filename.as_ref() == Some(name))
            .unwrap();
        let stored_length = entry.get("encoded_length").unwrap_or(&entry["length"]);
        assert_eq!(
            headers.content_type.as_deref(),
            entry["content_type"].as_str()
        );
        assert_eq!(
            headers.content_encoding.as_deref(),
            entry["encoding"].as_str()
        );
        assert_eq!(Some(data.len() as u64), stored_length.as_u64());
    }
    parts.len()
}
