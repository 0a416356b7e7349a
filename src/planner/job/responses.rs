//! Processes responses: measures the link with them, and applies each item's outcome to the queue.

use super::fallback::{avoid_method, requeue_with_fallback};
use super::reads;
use super::recovery::Recovery;
use super::state::JobState;
use crate::config::Kind;
use crate::error::{ErrorClass, Failure};
use crate::link::Link;
use crate::planner::attachments::choose_method;
use crate::planner::in_flight::InFlight;
use crate::planner::queue::{Key, State};
use crate::request::{ItemIndex, Method, Outcome, RequestId};
use crate::time::Timestamp;

/// Processes one event about a request.
pub(super) struct ResponseHandler<'a> {
    pub(super) job: &'a mut JobState,
    pub(super) recovery: &'a mut Recovery,
    pub(super) link: &'a mut Link,
    pub(super) now: Timestamp,
}

impl ResponseHandler<'_> {
    pub(super) fn handle_progress(&mut self, id: RequestId, bytes: u64) {
        let Some(position) = self.find_request(id) else {
            return;
        };
        let request = &mut self.job.in_flight[position];
        if !request.is_receiving() {
            self.link.latency.record_wait(request.elapsed(self.now));
        }
        request.record_chunk(bytes, self.now);
        self.link.bandwidth.on_chunk(bytes, self.now);
    }

    pub(super) fn handle_results(
        &mut self,
        id: RequestId,
        outcomes: Vec<(ItemIndex, Outcome)>,
        bytes: u64,
    ) {
        let Some(position) = self.find_request(id) else {
            return;
        };
        let request = &self.job.in_flight[position];
        let method = request.method();
        let was_alone = request.item_count() == 1;
        if let Some((bytes, duration)) = request.download_sample() {
            self.link.bandwidth.on_response(bytes, duration);
        }
        let found_count = outcomes
            .iter()
            .filter(|(_, outcome)| is_found(outcome))
            .count();
        let bytes_per_doc = bytes / found_count.max(1) as u64;
        if found_count > 0 {
            self.recovery.reset_counts();
            self.link.methods.on_served(method);
            if method.is_read() {
                self.link.read_size.on_docs(bytes_per_doc);
            }
        }

        let done_count = outcomes
            .iter()
            .filter(|(_, outcome)| *outcome == Outcome::Done)
            .count();
        // A proxy may alter JSON, and every attachment would then be downloaded twice.
        if method == Method::InlineAttachments && done_count < outcomes.len() / 2 {
            avoid_method(self.job, method, false, self.link, self.now);
        }

        let mut unconfirmed = Vec::new();
        for (item, outcome) in outcomes {
            let Some(key) = self.job.in_flight[position].resolve(item, bytes_per_doc) else {
                continue;
            };
            if method.is_download() && is_found(&outcome) {
                self.job
                    .queue
                    .add_held_bytes(key, bytes_per_doc.max(self.job.queue[key].bytes));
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
            self.link.congestion_mut(&self.job.config.kind).degrade();
        }
        self.recovery
            .confirm_rows(self.job, &unconfirmed, was_alone, self.now);
        reads::cut_off_oversized(self.job, self.link);
    }

    pub(super) fn handle_end(&mut self, id: RequestId, failure: Option<Failure>) {
        let Some(position) = self.find_request(id) else {
            return;
        };
        let request = self.job.in_flight.remove(position);
        if request.pending().is_empty() {
            self.record_success(&request);
        } else if request.was_cut_off() {
            for &key in request.pending() {
                self.job.queue.requeue(key, 0);
            }
        } else {
            let failure = failure.unwrap_or(ErrorClass::InvalidResponse.into());
            self.recovery
                .handle_failure(self.job, request, failure, self.link, self.now);
        }
    }

    fn find_request(&self, id: RequestId) -> Option<usize> {
        self.job
            .in_flight
            .iter()
            .position(|request| request.id() == id)
    }

    fn apply_outcome(&mut self, key: Key, outcome: Outcome) {
        let method = self.job.queue[key].method;
        match outcome {
            Outcome::Stubs(stubs) => {
                // Whatever a response with attachments has not delivered intact gets a GET.
                let preferred = if method.is_read() {
                    Method::MultipartAttachments
                } else {
                    Method::Attachment
                };
                let next = choose_method(preferred, &stubs, &self.job.config, self.link, self.now);
                self.job.queue.request_attachments(key, next, stubs);
            }
            Outcome::Done => self.job.queue.set_state(key, State::Finished),
            // A replica may lag, or the revision may have been replaced and compacted.
            _ if method.is_optimization() => {
                requeue_with_fallback(self.job, &[key], self.link, self.now)
            }
            Outcome::Missing => {
                self.job.queue.set_state(key, State::Finished);
                self.job.queue.abandon(key.item);
            }
            Outcome::Error | Outcome::Omitted => self.recovery.retry_row(self.job, key, self.now),
        }
    }

    fn record_success(&mut self, request: &InFlight) {
        let kind = &self.job.config.kind;
        if *kind == Kind::Single {
            return;
        }
        let duration = request.elapsed(self.now);
        self.link.on_success(kind, self.now);
        self.link
            .congestion_mut(kind)
            .on_success(duration < self.job.config.stall_timeout);
        if self.link.methods.is_available(request.method(), self.now) {
            self.link.methods.enable(request.method());
        }
        if request.method().is_read() {
            self.link
                .read_size
                .on_success(request.item_count(), duration);
        }
        if let Some(sizer) = self.link.upload_size_mut(kind) {
            sizer.on_success(request.upload_sample(self.now), self.now);
        }
    }
}

fn is_found(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Done | Outcome::Stubs(_))
}
