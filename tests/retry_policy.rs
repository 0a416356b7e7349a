//! Checks the retry policy against `fixtures/retry-policy.json`, as the JavaScript tests do.

use std::time::{Duration, UNIX_EPOCH};

use pouchdb_fast_sync::error::{FetchError, FetchErrorKind};
use pouchdb_fast_sync::retry_policy::{backoff_delay, classify, parse_retry_after};
use serde_json::Value;

fn load_fixture() -> Value {
    serde_json::from_str(include_str!("fixtures/retry-policy.json")).unwrap()
}

/// Returns the elements of a JSON array, and asserts that there are some.
fn test_cases(array: &Value) -> &[Value] {
    let cases = array.as_array().unwrap();
    assert!(!cases.is_empty());
    cases
}

/// Converts a JSON number of milliseconds. Returns `None` for `null`.
fn to_duration(millis: &Value) -> Option<Duration> {
    millis.as_u64().map(Duration::from_millis)
}

fn parse_error_kind(name: &str) -> FetchErrorKind {
    match name {
        "network" => FetchErrorKind::Network,
        "stalled" => FetchErrorKind::Stalled,
        "status" => FetchErrorKind::Status,
        "bad_json" => FetchErrorKind::BadJson,
        "bad_shape" => FetchErrorKind::BadShape,
        "attachment" => FetchErrorKind::Attachment,
        _ => panic!("unknown error kind {name}"),
    }
}

#[test]
fn classifies_errors_by_kind_and_status() {
    for case in test_cases(&load_fixture()["classification"]) {
        let mut error = FetchError::new(parse_error_kind(case["kind"].as_str().unwrap()), "");
        error.status = case["status"].as_u64().map(|status| status as u16);
        // The fixture uses camelCase for the names of the enum's variants.
        let actual = format!("{:?}", classify(&error)).to_lowercase();
        let expected = case["class"].as_str().unwrap().to_lowercase();
        assert_eq!(actual, expected, "{case}");
    }
}

#[test]
fn doubles_the_backoff_up_to_its_maximum() {
    for case in test_cases(&load_fixture()["backoff"]) {
        let delay = backoff_delay(
            to_duration(&case["initialMs"]).unwrap(),
            to_duration(&case["maxMs"]).unwrap(),
            case["failures"].as_u64().unwrap() as u32,
            case["jitter"].as_f64().unwrap(),
        );
        assert_eq!(Some(delay), to_duration(&case["delayMs"]), "{case}");
    }
}

#[test]
fn parses_retry_after_as_seconds_or_a_date() {
    let fixture = &load_fixture()["retryAfter"];
    let parse_date = |text: &str| httpdate::parse_http_date(text).ok();
    let now = UNIX_EPOCH + to_duration(&fixture["nowEpochMs"]).unwrap();
    for case in test_cases(&fixture["cases"]) {
        let delay = parse_retry_after(case["value"].as_str().unwrap(), now, parse_date);
        assert_eq!(delay, to_duration(&case["delayMs"]), "{case}");
    }
}
