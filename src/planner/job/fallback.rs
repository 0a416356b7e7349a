//! Moves entries to the [fallback](Method::fallback) of a method that fails or is unsupported.

use super::state::JobState;
use crate::link::Link;
use crate::planner::attachments::choose_method;
use crate::planner::messages::Command;
use crate::planner::queue::{Entry, Key};
use crate::request::Method;
use crate::time::Timestamp;

pub(super) fn requeue_with_fallback(job: &mut JobState, keys: &[Key], link: &Link, now: Timestamp) {
    for &key in keys {
        let entry = &job.queue[key];
        let fallback = entry.method.fallback().unwrap_or(entry.method);
        match entry.stubs.clone() {
            Some(stubs) => {
                let method = choose_method(fallback, &stubs, &job.config, link, now);
                job.queue.request_attachments(key, method, *stubs);
            }
            None => job.queue.requeue_as(key, fallback),
        }
    }
}

pub(super) fn avoid_method(
    job: &mut JobState,
    method: Method,
    is_rejected: bool,
    link: &mut Link,
    now: Timestamp,
) {
    if !link.methods.is_available(method, now) {
        return;
    }
    link.methods.on_fallback(method, is_rejected, now);
    if !link.methods.is_available(method, now) {
        job.commands.push_back(Command::Disable(method));
    }
}

/// Makes sure that the first waiting entry has a method that is available.
pub(super) fn replace_disabled_methods(job: &mut JobState, link: &Link, now: Timestamp) {
    let is_disabled = |entry: &Entry| !link.methods.is_available(entry.method, now);
    while job.queue.waiting().next().is_some_and(is_disabled) {
        let disabled = job.queue.waiting().filter(|entry| is_disabled(entry));
        let keys: Vec<Key> = disabled.map(|entry| entry.key).collect();
        requeue_with_fallback(job, &keys, link, now);
    }
}
