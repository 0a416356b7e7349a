//! Downloads one large attachment over a connection that keeps breaking.

use pouchdb_fast_sync::config::{DownloadLimits, JobConfig, Kind};
use pouchdb_fast_sync::error::{ErrorClass, Failure, Health};
use pouchdb_fast_sync::planner::{Command, Event, Planner};
use pouchdb_fast_sync::time::Timestamp;

const MB: u64 = 1_000_000;
const FILE_BYTES: u64 = 20 * MB;

#[derive(Debug, PartialEq, Eq)]
enum End {
    Arrived { tries: u64 },
    GivenUp { tries: u64 },
}

/// `kept_after` returns how many bytes the host has after a number of tries.
fn download(class: ErrorClass, kept_after: impl Fn(u64) -> u64) -> End {
    let mut planner = Planner::new(1);
    let mut now = Timestamp::from_millis(0);
    let job = planner.open(JobConfig::new(Kind::Attachment(DownloadLimits::default())));
    planner.handle(job, Event::Enqueued(vec![FILE_BYTES]), now);
    let mut tries = 0;
    while tries < 100 {
        let Some((_, command)) = planner.poll(now) else {
            now = planner.poll_timeout(now).expect("deadlock");
            continue;
        };
        let event = match command {
            Command::Send(request) => {
                tries += 1;
                let kept_bytes = kept_after(tries);
                if kept_bytes >= FILE_BYTES {
                    return End::Arrived { tries };
                }
                let failure = Some(Failure {
                    kept_bytes,
                    ..class.into()
                });
                Event::Ended {
                    request: request.id,
                    failure,
                }
            }
            Command::Probe => Event::Probed(Health::Responding),
            Command::FailItem(_) => return End::GivenUp { tries },
            other => panic!("unexpected {other:?}"),
        };
        planner.handle(job, event, now);
    }
    panic!("the tries are not bounded");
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
