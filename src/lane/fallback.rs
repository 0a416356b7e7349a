//! Moves entries to the [fallback](Method::fallback) of a method that fails or is unsupported.

use super::attachments::choose_method;
use super::queue::{Entry, Key};
use super::state::LaneState;
use crate::context::Context;
use crate::link::Link;
use crate::messages::Instruction;
use crate::request::Method;
use crate::time::Timestamp;

pub(super) fn requeue_with_fallback(
    lane: &mut LaneState,
    keys: &[Key],
    link: &Link,
    now: Timestamp,
) {
    for &key in keys {
        let entry = &lane.queue[key];
        let fallback = entry.method.fallback().unwrap_or(entry.method);
        match entry.stubs.clone() {
            Some(stubs) => {
                let method = choose_method(fallback, &stubs, lane, link, now);
                lane.queue.request_attachments(key, method, *stubs);
            }
            None => lane.queue.requeue_as(key, fallback),
        }
    }
}

pub(super) fn avoid_method(
    method: Method,
    is_rejected: bool,
    link: &mut Link,
    context: &mut Context,
) {
    if !link.methods.is_available(method, context.now) {
        return;
    }
    link.methods.on_fallback(method, is_rejected, context.now);
    if !link.methods.is_available(method, context.now) {
        context.emit(Instruction::Avoid { method });
    }
}

/// Makes sure that the first waiting entry has a method that is available.
pub(super) fn replace_disabled_methods(lane: &mut LaneState, link: &Link, now: Timestamp) {
    let is_disabled = |entry: &Entry| !link.methods.is_available(entry.method, now);
    while lane.queue.waiting().next().is_some_and(is_disabled) {
        let disabled = lane.queue.waiting().filter(|entry| is_disabled(entry));
        let keys: Vec<Key> = disabled.map(|entry| entry.key).collect();
        requeue_with_fallback(lane, &keys, link, now);
    }
}
