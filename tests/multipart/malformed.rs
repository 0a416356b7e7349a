//! Malformed input. The parser must report the right error, must not panic, and must produce
//! the same output for any chunk sizes.
//!
//! The handwritten streams use `o` as the outer boundary and `i` as the inner boundary.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use pouchdb_fast_sync::multipart::{Limits, MultipartError, Parser};

use crate::generators::arb_response;
use crate::harness::{parse, split_into_chunks};

const CONTENT_TYPE: &str = "multipart/mixed; boundary=o";
const JSON_HEADERS: &str = "Content-Type: application/json\r\n\r\n";
const RELATED_HEADERS: &str = "Content-Type: multipart/related; boundary=i\r\n\r\n";

/// Parses `stream` and returns its error, or `None` if it is valid. Asserts that parsing byte
/// by byte gives the same output.
fn error_of(stream: &str) -> Option<MultipartError> {
    let output = parse(CONTENT_TYPE, [stream.as_bytes()]);
    assert_eq!(
        parse(CONTENT_TYPE, stream.as_bytes().chunks(1)),
        output,
        "{stream}"
    );
    output.result.err()
}

#[test]
fn rejects_a_response_without_a_multipart_type_and_boundary() {
    for content_type in [
        "",
        "application/json",
        "multipart/mixed",
        "multipart/mixed; boundary=\"\"",
    ] {
        let error = Parser::new(content_type).err();
        assert_eq!(error, Some(MultipartError::ContentType));
    }
}

#[test]
fn reports_a_stream_that_ends_early_as_truncated() {
    for stream in [
        "".to_owned(),
        "{\"error\":\"unknown_error\"}".to_owned(),
        "\r\n--o".to_owned(),
        "\r\n--o-".to_owned(),
        format!("\r\n--o\r\n{JSON_HEADERS}{{}}"),
        format!("\r\n--o\r\n{JSON_HEADERS}{{}}\r\n--o\r\n"),
        format!("\r\n--o\r\n{RELATED_HEADERS}--i\r\n{JSON_HEADERS}{{}}\r\n--i--"),
        // The server aborted in the middle of a document, but still closed the outer multipart.
        format!("\r\n--o\r\n{RELATED_HEADERS}--i\r\n{JSON_HEADERS}{{}}\r\n--o--\r\n"),
        format!(
            "\r\n--o\r\n{RELATED_HEADERS}--i\r\n{JSON_HEADERS}{{}}\r\n--i\r\n\r\nab\r\n--o--\r\n"
        ),
    ] {
        assert_eq!(
            error_of(&stream),
            Some(MultipartError::Truncated),
            "{stream}"
        );
    }
}

#[test]
fn rejects_an_incorrect_content_length() {
    let with_attachment_length = |length: &str| {
        format!(
            "\r\n--o\r\n{RELATED_HEADERS}--i\r\n{JSON_HEADERS}{{}}\r\n--i\r\n\
             Content-Length: {length}\r\n\r\nabc\r\n--i--\r\n--o--\r\n"
        )
    };
    assert_eq!(error_of(&with_attachment_length("3")), None);
    for length in ["0", "1", "2", "4", "9"] {
        assert_eq!(
            error_of(&with_attachment_length(length)),
            Some(MultipartError::LengthMismatch),
            "{length}"
        );
    }
    // A length that extends past the end of the stream looks like truncation.
    assert_eq!(
        error_of(&with_attachment_length("99")),
        Some(MultipartError::Truncated)
    );
    assert_eq!(
        error_of(&with_attachment_length("18446744073709551615")),
        Some(MultipartError::Truncated)
    );
    assert_eq!(
        error_of(&with_attachment_length("18446744073709551616")),
        Some(MultipartError::BadHeader)
    );
    // The same check applies to JSON parts.
    let with_json_length =
        |length| format!("\r\n--o\r\nContent-Length: {length}\r\n{JSON_HEADERS}{{}}\r\n--o--");
    assert_eq!(error_of(&with_json_length(2)), None);
    assert_eq!(
        error_of(&with_json_length(1)),
        Some(MultipartError::LengthMismatch)
    );
    assert_eq!(
        error_of(&with_json_length(4)),
        Some(MultipartError::LengthMismatch)
    );
}

#[test]
fn rejects_parts_that_are_not_allowed_at_their_position() {
    for part in [
        "\r\nno type".to_owned(),
        "Content-Type: text/plain\r\n\r\n{}".to_owned(),
        format!("{RELATED_HEADERS}--i--"),
        format!("{RELATED_HEADERS}--i\r\nContent-Type: text/plain\r\n\r\n{{}}"),
        format!("{RELATED_HEADERS}--i\r\nContent-Type: application/json; error=true\r\n\r\n{{}}"),
    ] {
        assert_eq!(
            error_of(&format!("--o\r\n{part}\r\n--o--")),
            Some(MultipartError::UnexpectedPart),
            "{part}"
        );
    }
    assert_eq!(
        error_of(&format!(
            "--o\r\n{RELATED_HEADERS}--i\r\n{RELATED_HEADERS}--i"
        )),
        Some(MultipartError::TooDeep)
    );
}

#[test]
fn rejects_text_before_or_after_a_nested_multipart() {
    for part in [
        format!("{RELATED_HEADERS}text\r\n--i\r\n{JSON_HEADERS}{{}}\r\n--i--\r\n--o--"),
        format!("{RELATED_HEADERS}--i\r\n{JSON_HEADERS}{{}}\r\n--i--text\r\n--o--"),
        format!("{RELATED_HEADERS}--i\r\n{JSON_HEADERS}{{}}\r\n--i--\r\n--x\r\n--o--"),
        format!("{RELATED_HEADERS}--x\r\n{JSON_HEADERS}{{}}\r\n--i--\r\n--o--"),
    ] {
        assert_eq!(
            error_of(&format!("--o\r\n{part}")),
            Some(MultipartError::StrayBytes),
            "{part}"
        );
    }
}

#[test]
fn rejects_unexpected_bytes_after_a_delimiter() {
    for suffix in ["x", "-x", "\n", "\rx", " x", "o\r\n"] {
        let stream = format!("\r\n--o\r\n{JSON_HEADERS}{{}}\r\n--o{suffix}");
        assert_eq!(
            error_of(&stream),
            Some(MultipartError::BadDelimiter),
            "{suffix:?}"
        );
    }
}

#[test]
fn rejects_a_missing_invalid_or_reused_inner_boundary() {
    let with_parameters =
        |parameters: &str| format!("--o\r\nContent-Type: multipart/related{parameters}\r\n\r\n");
    assert_eq!(
        error_of(&with_parameters("")),
        Some(MultipartError::ContentType)
    );
    assert_eq!(
        error_of(&with_parameters("; boundary=é")),
        Some(MultipartError::ContentType)
    );
    assert_eq!(
        error_of(&with_parameters("; boundary=\"i")),
        Some(MultipartError::BadHeader)
    );
    assert_eq!(
        error_of(&with_parameters("; boundary=o")),
        Some(MultipartError::BadHeader)
    );
}

/// CouchDB writes document IDs and attachment names into headers without escaping line breaks.
#[test]
fn handles_line_breaks_in_document_ids_and_filenames() {
    let with_doc_id = |id: &str| {
        format!(
            "--o\r\nX-Doc-Id: {id}\r\n{RELATED_HEADERS}--i\r\n{JSON_HEADERS}{{}}\r\n--i--\r\n--o--"
        )
    };
    assert_eq!(error_of(&with_doc_id("a\nb")), None);
    assert_eq!(
        error_of(&with_doc_id("a\r\nb")),
        Some(MultipartError::BadHeader)
    );
    assert_eq!(
        error_of(&with_doc_id("a\r\n\r\nb")),
        Some(MultipartError::UnexpectedPart)
    );
    assert_eq!(
        error_of(&with_doc_id("a\r\nContent-Type: application/json")),
        Some(MultipartError::BadHeader)
    );
    let with_filename = |name: &str| {
        format!(
            "--o\r\n{RELATED_HEADERS}--i\r\n{JSON_HEADERS}{{}}\r\n--i\r\n\
             Content-Disposition: attachment; filename=\"{name}\"\r\n\
             Content-Length: 1\r\n\r\na\r\n--i--\r\n--o--"
        )
    };
    assert_eq!(error_of(&with_filename("a\rb\nc\n\r")), None);
    assert_eq!(
        error_of(&with_filename("a\r\nb")),
        Some(MultipartError::BadHeader)
    );
    assert_eq!(
        error_of(&with_filename("a\"\r\n\r\n")),
        None,
        "the empty line ends the headers early, so the part extends to the next delimiter"
    );
    assert_eq!(
        error_of(&with_filename("a\"\r\nContent-Length: 9\r\nx: ")),
        Some(MultipartError::BadHeader)
    );
}

#[test]
fn enforces_the_header_and_json_size_limits() {
    let limits = Limits {
        max_header_bytes: 100,
        max_json_bytes: 50,
    };
    let with_header_bytes = |total_bytes: usize| {
        // The limit includes the line break before the first header and the final empty line.
        let fixed_bytes = "\r\n: \r\n".len() + JSON_HEADERS.len();
        let name = "x".repeat(total_bytes - fixed_bytes);
        format!("--o\r\n{name}: \r\n{JSON_HEADERS}{{}}\r\n--o--")
    };
    let with_json_bytes = |json_bytes: usize, extra_header: &str| {
        let json = "1".repeat(json_bytes);
        format!("--o\r\n{extra_header}{JSON_HEADERS}{json}\r\n--o--")
    };
    for chunk_size in [1, 7, 1000] {
        let parse_with_limits = |stream: &str| {
            let mut parser = Parser::with_limits(CONTENT_TYPE, limits).unwrap();
            for chunk in stream.as_bytes().chunks(chunk_size) {
                while parser.poll_event().is_some() {}
                parser.handle_chunk(chunk)?;
            }
            parser.handle_end()
        };

        assert_eq!(parse_with_limits(&with_header_bytes(100)), Ok(()));
        assert_eq!(
            parse_with_limits(&with_header_bytes(101)),
            Err(MultipartError::HeaderTooLarge)
        );
        let unterminated_header = format!("--o\r\n{}", "x".repeat(1000));
        assert_eq!(
            parse_with_limits(&unterminated_header),
            Err(MultipartError::HeaderTooLarge)
        );

        assert_eq!(parse_with_limits(&with_json_bytes(50, "")), Ok(()));
        assert_eq!(
            parse_with_limits(&with_json_bytes(51, "")),
            Err(MultipartError::JsonTooLarge)
        );
        assert_eq!(
            parse_with_limits(&with_json_bytes(51, "Content-Length: 51\r\n")),
            Err(MultipartError::JsonTooLarge)
        );
    }
}

#[test]
fn rejects_a_new_chunk_while_events_are_queued() {
    let mut parser = Parser::new(CONTENT_TYPE).unwrap();
    parser.handle_chunk(b"--o--").unwrap();
    assert_eq!(parser.handle_chunk(b"x"), Err(MultipartError::Undrained));
}

/// A random edit that corrupts a valid stream. Lengths are in bytes.
#[derive(Debug, Clone)]
enum Mutation {
    Replace {
        start: Index,
        byte: u8,
    },
    Insert {
        start: Index,
        bytes: Vec<u8>,
    },
    Remove {
        start: Index,
        len: usize,
    },
    Duplicate {
        start: Index,
        len: usize,
    },
    Move {
        start: Index,
        len: usize,
        destination: Index,
    },
}

fn arb_mutation() -> impl Strategy<Value = Mutation> {
    let fragment = prop_oneof![
        "\r\n|\r\n--|--|\r\n\r\n|\"|: ".prop_map(String::into_bytes),
        vec(any::<u8>(), 1..5),
    ];
    let index = any::<Index>;
    prop_oneof![
        (index(), any::<u8>()).prop_map(|(start, byte)| Mutation::Replace { start, byte }),
        (index(), fragment).prop_map(|(start, bytes)| Mutation::Insert { start, bytes }),
        (index(), 1usize..40).prop_map(|(start, len)| Mutation::Remove { start, len }),
        (index(), 1usize..200).prop_map(|(start, len)| Mutation::Duplicate { start, len }),
        (index(), 1usize..100, index()).prop_map(|(start, len, destination)| Mutation::Move {
            start,
            len,
            destination
        }),
    ]
}

fn apply_mutation(stream: &mut Vec<u8>, mutation: Mutation) {
    if stream.is_empty() {
        return;
    }
    let stream_len = stream.len();
    let clamped_range = |start: Index, len: usize| {
        let offset = start.index(stream_len);
        offset..(offset + len).min(stream_len)
    };
    match mutation {
        Mutation::Replace { start, byte } => stream[start.index(stream_len)] = byte,
        Mutation::Insert { start, bytes } => {
            stream.splice(clamped_range(start, 0), bytes);
        }
        Mutation::Remove { start, len } => {
            stream.drain(clamped_range(start, len));
        }
        Mutation::Duplicate { start, len } => {
            let copy = stream[clamped_range(start, len)].to_vec();
            stream.splice(clamped_range(start, 0), copy);
        }
        Mutation::Move {
            start,
            len,
            destination,
        } => {
            let moved: Vec<u8> = stream.drain(clamped_range(start, len)).collect();
            let offset = destination.index(stream.len() + 1);
            stream.splice(offset..offset, moved);
        }
    }
}

proptest! {
    #[test]
    fn parses_a_corrupted_stream_identically_for_any_chunk_sizes(
        response in arb_response(),
        mutations in vec(arb_mutation(), 1..6),
        random_sizes in vec(1usize..60, 1..6),
    ) {
        let mut stream = response.encode();
        for mutation in mutations {
            apply_mutation(&mut stream, mutation);
        }
        let expected = parse(&response.content_type(), [&stream[..]]);
        for chunk_sizes in [&[1][..], &random_sizes] {
            let output = parse(&response.content_type(), split_into_chunks(&stream, chunk_sizes));
            prop_assert_eq!(&output, &expected);
        }
    }
}
