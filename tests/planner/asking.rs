//! What is asked for, together, and how.

use pouchdb_fast_sync::config::Config;
use pouchdb_fast_sync::planner::Planner;
use pouchdb_fast_sync::request::Answer;

use crate::support::{Desk, FOUND, status};

const STUBS: Answer = Answer::Found {
    attached: Some(5_000),
};

#[test]
fn nothing_is_asked_for_before_the_server_said_what_it_is() {
    let mut planner = Planner::new(Config::default());
    planner.want(1);
    assert_eq!(planner.poll_request(0), None);
    planner.handle_identity(false);
    let params = planner.poll_request(0).unwrap().params;
    assert!(!params.one_replica && !params.latest);
}

#[test]
fn what_is_missing_is_asked_for_again_with_its_leaves_and_a_quorum() {
    let mut desk = Desk::new(Config::default(), 10);
    let first = desk.ask_one();
    desk.answer_with(&first, 100, |entry| match entry {
        3 | 4 => Answer::Missing,
        _ => FOUND,
    });
    let second = desk.ask_one();
    assert_eq!(second.entries, [3, 4]);
    assert!(second.params.latest && !second.params.one_replica);
    desk.answer_with(&second, 100, |entry| match entry {
        3 => Answer::Missing,
        _ => FOUND,
    });
    let takes = desk.take(10, true).unwrap();
    assert_eq!(
        (takes.count, takes.gone, takes.failed),
        (10, vec![3], vec![])
    );
}

#[test]
fn documents_with_attachments_are_asked_for_again_in_a_stream() {
    let mut desk = Desk::new(Config::default(), 10);
    let first = desk.ask_one();
    desk.answer_with(&first, 100, |entry| if entry < 3 { STUBS } else { FOUND });
    let stream = desk.ask_one();
    assert_eq!(stream.entries, [0, 1, 2]);
    assert!(stream.params.is_stream());
    desk.answer(&stream, 5_100);
    assert_eq!(desk.count(10, true), Some(10));
}

#[test]
fn leaves_with_attachments_have_a_stream_each() {
    let mut desk = Desk::new(Config::default(), 2);
    let first = desk.ask_one();
    desk.answer_with(&first, 0, |_| Answer::Missing);
    let leaves = desk.ask_one();
    desk.answer_with(&leaves, 100, |_| STUBS);
    let streams = desk.ask();
    assert!(
        streams
            .iter()
            .all(|each| each.entries.len() == 1 && each.params.latest)
    );
    assert_eq!(streams.len(), 2);
}

#[test]
fn a_server_without_streams_is_asked_for_attachments_one_by_one() {
    let mut desk = Desk::new(Config::default(), 3);
    let first = desk.ask_one();
    desk.answer_with(&first, 100, |_| STUBS);
    let stream = desk.ask_one();
    desk.fail(&stream, status(406));
    let pieces = desk.ask_one().params;
    assert!(pieces.attachments && pieces.piecewise);
    assert!(desk.planner.stats().piecewise_until > 0);
}

#[test]
fn an_attachment_that_is_wrong_is_left_to_the_host() {
    let mut desk = Desk::new(Config::default(), 1);
    let first = desk.ask_one();
    desk.answer_with(&first, 100, |_| STUBS);
    let stream = desk.next().unwrap();
    assert!(stream.params.is_stream());
    desk.answer_with(&stream, 100, |_| Answer::Attachment);
    assert_eq!(desk.take(1, true).unwrap().failed.len(), 1);
}

#[test]
fn on_a_slow_line_requests_are_small_and_few() {
    let mut desk = Desk::new(Config::default(), 2_000);
    let first = desk.ask().remove(0);
    for _ in 0..40 {
        desk.now += 50;
        desk.planner.handle_progress(first.id, 1_000, desk.now);
    }
    desk.planner
        .handle_docs(first.id, &vec![FOUND; first.entries.len()], desk.now);
    desk.planner.handle_docs_end(first.id, desk.now);
    assert_eq!(desk.ask(), [], "what is on its way is enough");
    assert!(desk.count(1_000, false).unwrap() <= 100);
}
