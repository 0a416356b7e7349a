//! Checks that the multipart parser never panics, and that its output does not depend on how the
//! input is split into chunks. The shared test harness also asserts the order of events, the
//! lengths of attachments, and the limit on buffered attachment data.
//!
//! The first bytes of the input are chunk sizes, and the rest is the response body. The outer
//! boundary is fixed, so that the fuzzer spends its mutations on the body.
//!
//! ```text
//! cargo +nightly fuzz run --fuzz-dir tests/fuzz multipart \
//!     tests/fuzz/corpus/multipart tests/fuzz/seeds/multipart -- \
//!     -dict=tests/fuzz/multipart.dict -max_total_time=600
//! ```
#![no_main]

#[path = "../../multipart/harness.rs"]
mod harness;

use libfuzzer_sys::fuzz_target;

use harness::{parse, split_into_chunks};

/// The content type of every input. The seeds and the dictionary use the same boundary.
const CONTENT_TYPE: &str = "multipart/mixed; boundary=\"-o\"";

/// How many leading bytes of the input are chunk sizes. Each seed starts with this many.
const CHUNK_SIZE_COUNT: usize = 4;

fuzz_target!(|input: &[u8]| {
    let Some((size_bytes, stream)) = input.split_at_checked(CHUNK_SIZE_COUNT) else {
        return;
    };
    let fuzzed_sizes: Vec<usize> = size_bytes.iter().copied().map(usize::from).collect();
    let expected = parse(CONTENT_TYPE, [stream]);
    for chunk_sizes in [&fuzzed_sizes[..], &[1]] {
        let output = parse(CONTENT_TYPE, split_into_chunks(stream, chunk_sizes));
        assert_eq!(output, expected);
    }
});
