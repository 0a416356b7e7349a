//! Valid input that the CouchDB recordings do not cover. The handwritten streams use `o` as the
//! outer boundary and `i` as the inner boundary.

use pouchdb_fast_sync::multipart::{AttachmentHeaders, ByteSpan, Event, Parser};

use crate::harness::{Item, parse};

const CONTENT_TYPE: &str = "multipart/mixed; boundary=o";

/// The start of a response, up to the end of the JSON in the first document's nested multipart.
const RESPONSE_START: &str = "\
    \r\n--o\r\nContent-Type: multipart/related; boundary=\"i\"\r\n\r\n\
    --i\r\nContent-Type: application/json\r\n\r\n{}";

/// Parses a response with one document whose JSON is followed by `parts`, and returns the headers
/// and data of its attachments. Asserts that parsing byte by byte gives the same output.
fn parse_attachments(parts: &str) -> Vec<(AttachmentHeaders, String)> {
    let stream = format!("{RESPONSE_START}{parts}\r\n--i--\r\n--o--\r\n");
    let output = parse(CONTENT_TYPE, [stream.as_bytes()]);
    assert_eq!(parse(CONTENT_TYPE, stream.as_bytes().chunks(1)), output);
    assert_eq!(output.result, Ok(()), "{stream}");
    output
        .items
        .into_iter()
        .filter_map(|item| match item {
            Item::Attachment(headers, data) => Some((headers, String::from_utf8(data).unwrap())),
            _ => None,
        })
        .collect()
}

#[test]
fn accepts_a_nested_multipart_without_attachments() {
    assert_eq!(parse_attachments(""), []);
}

#[test]
fn reports_empty_attachments() {
    let attachments = parse_attachments("\r\n--i\r\n\r\n\r\n--i\r\nContent-Length: 0\r\n\r\n");
    let lengths: Vec<_> = attachments
        .iter()
        .map(|(headers, _)| headers.content_length)
        .collect();
    assert_eq!(lengths, [None, Some(0)]);
    assert!(attachments.iter().all(|(_, data)| data.is_empty()));
}

/// An attachment can have any content type. It might be a saved email, or an error response from
/// another server.
#[test]
fn treats_attachments_as_opaque_regardless_of_content_type() {
    let email = "--x\r\n\r\ntext\r\n--x--";
    let attachments = parse_attachments(&format!(
        "\r\n--i\r\nContent-Type: multipart/mixed; boundary=x\r\n\r\n{email}\
         \r\n--i\r\nContent-Type: application/json; error=\"true\"\r\n\r\n{{}}"
    ));
    let data: Vec<&str> = attachments.iter().map(|(_, data)| data.as_str()).collect();
    assert_eq!(data, [email, "{}"]);
}

/// This can happen if the attachment is itself a saved multipart response.
#[test]
fn allows_delimiters_inside_an_attachment_with_content_length() {
    let data = "a\r\n--i\r\n\r\nb\r\n--i--\r\n--o--\r\n";
    let length = data.len();
    let attachments = parse_attachments(&format!(
        "\r\n--i\r\nContent-Length: {length}\r\n\r\n{data}"
    ));
    assert_eq!(attachments.len(), 1);
    assert_eq!(attachments[0].1, data);
}

#[test]
fn ignores_spaces_and_tabs_after_a_delimiter() {
    let attachments =
        parse_attachments("\r\n--i \t \r\nContent-Length: 1\r\n\r\na\r\n--i\t\r\n\r\nb");
    assert_eq!(attachments.len(), 2);
}

#[test]
fn accepts_a_response_without_parts() {
    assert_eq!(parse(CONTENT_TYPE, [&b"\r\n--o--"[..]]).items, [Item::End]);
}

#[test]
fn emits_ranges_for_the_current_chunk_and_buffers_for_earlier_bytes() {
    let mut parser = Parser::new(CONTENT_TYPE).unwrap();
    parser.handle_chunk(RESPONSE_START.as_bytes()).unwrap();
    assert_eq!(
        parser.poll_event(),
        None,
        "JSON must not be emitted before its part ends"
    );
    parser.handle_chunk(b"\r\n--i\r\n\r\nab\r\n-").unwrap();
    let expected_events = [
        Event::Document(ByteSpan::Buffered(b"{}".to_vec())),
        Event::AttachmentStart(AttachmentHeaders::default()),
        Event::AttachmentChunk(ByteSpan::InChunk(9..11)),
    ];
    for event in expected_events {
        assert_eq!(parser.poll_event(), Some(event));
    }
    assert_eq!(parser.poll_event(), None);
    parser.handle_chunk(b"x\r\n--i--\r\n--o--").unwrap();
    let expected_events = [
        Event::AttachmentChunk(ByteSpan::Buffered(b"\r\n-".to_vec())),
        Event::AttachmentChunk(ByteSpan::InChunk(0..1)),
        Event::AttachmentEnd,
        Event::DocumentEnd,
        Event::End,
    ];
    for event in expected_events {
        assert_eq!(parser.poll_event(), Some(event));
    }
    assert_eq!(parser.handle_end(), Ok(()));
}
