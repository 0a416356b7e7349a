//! Property tests with generated responses. A complete response parses to its original content for
//! any chunk sizes, and a truncated response is never reported as complete.

use proptest::collection::vec;
use proptest::prelude::*;

use pouchdb_fast_sync::multipart::MultipartError;

use crate::generators::arb_response;
use crate::harness::{Item, parse, split_into_chunks};

proptest! {
    #[test]
    fn parses_an_encoded_response_for_any_chunk_sizes(
        response in arb_response(),
        random_sizes in vec(1usize..100, 1..8),
    ) {
        let stream = response.encode();
        let expected = response.expected_items();
        for chunk_sizes in [&[][..], &[1], &random_sizes] {
            let output = parse(&response.content_type(), split_into_chunks(&stream, chunk_sizes));
            prop_assert_eq!(&output.result, &Ok(()));
            prop_assert_eq!(&output.items, &expected);
        }
    }

    #[test]
    fn ignores_the_preamble_and_epilogue(
        response in arb_response(),
        preamble in "[ -~\r\n]{0,40}",
        epilogue in vec(any::<u8>(), 0..40),
        chunk_sizes in vec(1usize..50, 1..8),
    ) {
        let delimiter = format!("\r\n--{}", response.outer_boundary());
        prop_assume!(!format!("\r\n{preamble}").contains(&delimiter));
        let stream = [preamble.as_bytes(), &response.encode(), &epilogue].concat();
        let output = parse(&response.content_type(), split_into_chunks(&stream, &chunk_sizes));
        prop_assert_eq!(output.result, Ok(()));
        prop_assert_eq!(output.items, response.expected_items());
    }
}

proptest! {
    // Run fewer cases, because each one parses every prefix of its stream.
    #![proptest_config(ProptestConfig::with_cases(20))]

    /// The output must be a prefix of the complete output. In particular, an incomplete attachment
    /// must not be followed by `AttachmentEnd`.
    #[test]
    fn reports_truncation_at_any_offset(response in arb_response()) {
        let stream = response.encode();
        let expected = response.expected_items();
        // The final CRLF is optional, so the stream is complete without it.
        for len in 0..stream.len() - "\r\n".len() {
            let mut output = parse(&response.content_type(), [&stream[..len]]);
            prop_assert_eq!(output.result, Err(MultipartError::Truncated), "first {} bytes", len);
            if let Some(Item::Attachment(headers, data)) = output.items.last() {
                let expected_item = &expected[output.items.len() - 1];
                let Item::Attachment(expected_headers, expected_data) = expected_item else {
                    return Err(TestCaseError::fail("parsed an unexpected attachment"));
                };
                prop_assert_eq!(headers, expected_headers);
                prop_assert!(expected_data.starts_with(data));
                output.items.pop();
            }
            prop_assert_eq!(&output.items[..], &expected[..output.items.len()]);
        }
    }
}
