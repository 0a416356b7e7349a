//! Downloads one large attachment over a connection that keeps breaking.

use pouchdb_fast_sync::error::{ErrorClass, Failure};

use crate::support::{Kind, stubs, with_stubs};

const MB: u64 = 1_000_000;
const FILE_BYTES: u64 = 20 * MB;

#[derive(Debug, PartialEq, Eq)]
enum End {
    Arrived { tries: u64 },
    GivenUp { tries: u64 },
}

/// `kept_after` returns how many bytes the host has after a number of tries.
fn download(class: ErrorClass, kept_after: impl Fn(u64) -> u64) -> End {
    let mut harness = with_stubs(Kind::Read, 1, &stubs(1, FILE_BYTES));
    let mut tries = 0;
    harness.serve_with(|harness, request| {
        tries += 1;
        let kept_bytes = kept_after(tries);
        if kept_bytes >= FILE_BYTES {
            harness.respond(request);
        } else {
            harness.fail(
                request,
                Failure {
                    kept_bytes,
                    ..class.into()
                },
            );
        }
    });
    match harness.result() {
        (1, None) => End::Arrived { tries },
        _ => End::GivenUp { tries },
    }
}

#[test]
fn continues_while_the_download_advances() {
    for class in [ErrorClass::Network, ErrorClass::Timeout] {
        assert_eq!(
            download(class, |tries| tries * MB),
            End::Arrived { tries: 20 }
        );
    }
}

#[test]
fn forgets_the_failures_before_an_advance() {
    let end = download(ErrorClass::Network, |tries| tries / 3 * MB);
    assert_eq!(end, End::Arrived { tries: 60 });
}

#[test]
fn gives_up_if_the_download_keeps_starting_over() {
    let end = download(ErrorClass::Network, |tries| (1 + tries % 2) * MB);
    assert_eq!(end, End::GivenUp { tries: 4 });
}

#[test]
fn gives_up_if_each_try_adds_only_a_few_bytes() {
    let end = download(ErrorClass::Network, |tries| tries * 20);
    assert_eq!(end, End::GivenUp { tries: 3 });
}
