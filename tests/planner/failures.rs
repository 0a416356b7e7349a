//! What is retried, and what is left to the host's fallback.

use pouchdb_fast_sync::config::Config;
use pouchdb_fast_sync::error::Failure;
use pouchdb_fast_sync::planner::Taken;
use pouchdb_fast_sync::request::Answer;

use crate::support::{Desk, FOUND, reset, status};

#[test]
fn persistent_failures_leave_all_entries_to_the_host_after_few_requests() {
    for failure in [
        status(403),
        status(404),
        status(429),
        status(500),
        status(502),
        reset(),
    ] {
        let mut desk = Desk::new(Config::default(), 500);
        let requests = desk.serve(|_| Some(failure.clone()));
        assert!(requests < 20, "{failure:?}: {requests}");
        assert_eq!(desk.take(500, true).unwrap().failed.len(), 500);
    }
}

#[test]
fn documents_that_arrived_before_the_failures_are_kept() {
    let mut desk = Desk::new(Config::default(), 500);
    let first = desk.next().unwrap();
    desk.answer(&first, 100);
    desk.serve(|_| Some(status(500)));
    let failed = desk.take(500, true).unwrap().failed;
    assert!(failed.into_iter().eq(first.entries.len() as u32..500));
}

#[test]
fn requests_resume_after_a_suspension() {
    let mut desk = Desk::new(Config::default(), 10);
    desk.serve(|_| Some(reset()));
    desk.want(1);
    assert_eq!(desk.next(), None);
    desk.now += 60_000;
    desk.want(1);
    assert_eq!(desk.ask_one().entries, [11]);
}

#[test]
fn a_single_bad_entry_does_not_suspend_requests() {
    let mut desk = Desk::new(Config::default(), 1);
    desk.serve(|_| Some(status(403)));
    desk.want(1);
    assert_eq!(desk.ask_one().entries, [1]);
}

#[test]
fn what_came_of_an_answer_that_broke_off_is_not_asked_for_again() {
    let mut desk = Desk::new(Config::default(), 10);
    let first = desk.ask_one();
    desk.come(&first, 100, 4, |_| FOUND);
    desk.fail(&first, reset());
    assert_eq!(desk.next().unwrap().entries, [4, 5, 6, 7, 8, 9]);
}

#[test]
fn a_request_that_is_too_large_is_halved() {
    let mut desk = Desk::new(Config::default(), 100);
    desk.serve(|request| (request.entries.len() > 30).then(|| status(413)));
    assert_eq!(desk.take(100, true).unwrap().failed, []);
}

#[test]
fn a_request_that_ignores_the_abort_gets_one_grace_period() {
    let config = Config {
        abort_grace_ms: 5_000,
        ..Config::default()
    };
    for responds in [true, false] {
        let mut desk = Desk::new(config.clone(), 1);
        let request = desk.ask_one();
        desk.now = desk.planner.poll_timeout().unwrap();
        assert_eq!(desk.planner.handle_timeout(desk.now), [request.id]);
        if responds {
            desk.answer(&request, 100);
        }
        assert_eq!(desk.next(), None);
        assert_eq!(desk.take(1, true).unwrap().failed.is_empty(), responds);
    }
}

#[test]
fn an_overloaded_server_is_asked_nothing_until_the_time_it_named() {
    let mut desk = Desk::new(Config::default(), 10);
    let first = desk.ask_one();
    let failure = Failure {
        retry_after: Some(7_000),
        ..status(429)
    };
    desk.fail(&first, failure);
    let failed_at = desk.now;
    assert_eq!(desk.next().unwrap().entries.len(), 10);
    assert_eq!(desk.now, failed_at + 7_000);
}

#[test]
fn entries_with_errors_of_their_own_are_repeated_without_the_others() {
    let mut desk = Desk::new(Config::default(), 10);
    for entries in [10, 1, 1] {
        let request = desk.next().unwrap();
        assert_eq!(request.entries.len(), entries);
        desk.answer_with(&request, 100, |entry| match entry {
            5 => Answer::Error,
            _ => FOUND,
        });
    }
    assert_eq!(desk.next(), None);
    assert_eq!(desk.take(10, true).unwrap().failed, [5]);
}

#[test]
fn refused_credentials_are_not_sent_again() {
    let mut desk = Desk::new(Config::default(), 500);
    desk.ask();
    desk.planner.handle_refusal(status(401));
    assert_eq!(desk.next(), None);
    assert_eq!(desk.planner.take(500, false), Taken::Failed(status(401)));
}
