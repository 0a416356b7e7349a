//! Processes responses: measures the link with them, and applies each item's outcome to the queue.

use super::attachments::choose_method;
use super::downloads::cut_off_oversized;
use super::fallback::{avoid_method, requeue_with_fallback};
use super::in_flight::InFlight;
use super::queue::{Key, Verdict};
use super::recovery::Recovery;
use super::state::LaneState;
use crate::context::Context;
use crate::error::{ErrorClass, Failure};
use crate::link::Link;
use crate::messages::Response;
use crate::request::{Method, Outcome, RequestId, Traffic};

/// Processes one event about a request.
pub(super) struct ResponseHandler<'a> {
    pub(super) lane: &'a mut LaneState,
    pub(super) recovery: &'a mut Recovery,
    pub(super) link: &'a mut Link,
    pub(super) context: &'a mut Context,
}

impl ResponseHandler<'_> {
    pub(super) fn handle(&mut self, id: RequestId, response: Response) {
        let mut requests = self.lane.in_flight.iter();
        let Some(index) = requests.position(|request| request.id() == id) else {
            return;
        };
        match response {
            Response::Progress { bytes } => self.handle_progress(index, bytes),
            Response::Results { outcomes, bytes } => self.handle_results(index, outcomes, bytes),
            Response::Ended { failure } => self.handle_end(index, failure),
        }
    }

    fn handle_progress(&mut self, index: usize, bytes: u64) {
        let now = self.context.now;
        let request = &mut self.lane.in_flight[index];
        if !request.is_receiving() {
            self.link.latency.record_wait(request.elapsed(now));
        }
        request.record_chunk(bytes, now);
        self.link.bandwidth.on_chunk(bytes, now);
    }

    fn handle_results(&mut self, index: usize, outcomes: Vec<(usize, Outcome)>, bytes: u64) {
        let request = &self.lane.in_flight[index];
        let method = request.method();
        let was_alone = request.item_count() == 1;
        let is_download = self.lane.traffic == Traffic::Downloads;
        if let Some((bytes, duration)) = request.download_sample() {
            self.link.bandwidth.on_response(bytes, duration);
        }
        let count = |matches: fn(&Outcome) -> bool| {
            let all = outcomes.iter();
            all.filter(|(_, outcome)| matches(outcome)).count()
        };
        let found_count = count(is_found);
        let bytes_per_doc = bytes / found_count.max(1) as u64;
        if found_count > 0 || method == Method::Diff {
            self.recovery.reset_counts();
            self.link.methods.on_served(method);
            if method.is_read() {
                self.link.reads.on_docs(bytes_per_doc);
            }
        }
        // A proxy may alter JSON, and every attachment would then be downloaded twice.
        let done_count = count(|outcome| *outcome == Outcome::Done);
        if method == Method::InlineAttachments && done_count < outcomes.len() / 2 {
            avoid_method(method, false, self.link, self.context);
        }

        let mut unconfirmed = Vec::new();
        for (position, outcome) in outcomes {
            let Some(key) = self.lane.in_flight[index].resolve(position, bytes_per_doc) else {
                continue;
            };
            let queue = &mut self.lane.queue;
            if is_download && is_found(&outcome) {
                queue.add_held_bytes(key, bytes_per_doc.max(queue[key].bytes));
            }
            let is_final_read = matches!(method, Method::ReadLatest | Method::ReadSingle);
            if is_final_read && matches!(outcome, Outcome::Error | Outcome::Omitted) {
                unconfirmed.push((key, outcome));
            } else {
                self.apply_outcome(key, outcome);
            }
        }
        // Parts behind a corrupt document would be requested in vain, again in each attempt.
        if unconfirmed.iter().any(|(_, row)| *row == Outcome::Error) {
            self.link.congestion_mut(self.lane.traffic).degrade();
        }
        self.recovery
            .confirm_rows(self.lane, &unconfirmed, was_alone, self.context);
        cut_off_oversized(self.lane, self.link, self.context);
    }

    fn handle_end(&mut self, index: usize, failure: Option<Failure>) {
        let request = self.lane.in_flight.remove(index);
        if request.pending().is_empty() {
            self.record_success(&request);
        } else if request.was_cut_off() {
            for &key in request.pending() {
                self.lane.queue.requeue(key, 0);
            }
        } else {
            let failure = failure.unwrap_or(ErrorClass::InvalidResponse.into());
            self.recovery
                .handle_failure(self.lane, request, failure, self.link, self.context);
        }
    }

    fn apply_outcome(&mut self, key: Key, outcome: Outcome) {
        let now = self.context.now;
        let method = self.lane.queue[key].method;
        let skips_files = self.lane.settings.files_last && !self.lane.is_background;
        match outcome {
            Outcome::Done => self.lane.queue.finish(key, Verdict::Done),
            Outcome::Lacking => self.lane.queue.finish(key, Verdict::Lacking),
            Outcome::Stubs(stubs) if stubs.is_large && skips_files && method.is_read() => {
                self.lane.queue.finish(key, Verdict::LargeFile);
            }
            Outcome::Stubs(stubs) => {
                let next = match method {
                    Method::LocalRead => Method::LocalAttachments,
                    _ if method.is_read() => {
                        let preferred = Method::MultipartAttachments;
                        choose_method(preferred, &stubs, self.lane, self.link, now)
                    }
                    // Whatever a response with attachments has not delivered intact gets a GET.
                    _ => Method::Attachment,
                };
                self.lane.queue.request_attachments(key, next, stubs);
            }
            // A replica may lag, or the revision may have been replaced and compacted.
            _ if method.is_optimization() => {
                requeue_with_fallback(self.lane, &[key], self.link, now);
            }
            Outcome::Missing => self.lane.queue.abandon(key),
            Outcome::Error | Outcome::Omitted => {
                self.recovery.retry_row(self.lane, key, self.context);
            }
        }
    }

    fn record_success(&mut self, request: &InFlight) {
        let now = self.context.now;
        let (method, traffic) = (request.method(), self.lane.traffic);
        let limits = &self.lane.settings.limits;
        if !self.lane.uses_network(method) {
            if method == Method::Write {
                let duration = request.elapsed_since_progress(now);
                let sizer = &mut self.link.local_write_size;
                sizer.on_success(request.item_count(), duration, limits);
            }
            return;
        }
        let duration = request.elapsed(now);
        self.link.on_success(traffic, now);
        self.link
            .congestion_mut(traffic)
            .on_success(duration < limits.stall_timeout);
        if self.link.methods.is_available(method, now) {
            self.link.methods.enable(method);
        }
        if method.is_read() {
            self.link.reads.on_success(request.item_count(), duration);
        }
        if let Some(sizer) = self.link.upload_size(traffic) {
            sizer.on_success(request.upload_sample(now), now);
        }
    }
}

fn is_found(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Done | Outcome::Stubs(_))
}
