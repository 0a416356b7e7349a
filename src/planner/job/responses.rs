//! Processes responses: measures the link with them, and applies each item's outcome to the queue.

use super::Job;
use crate::error::{ErrorClass, Failure};
use crate::link::Link;
use crate::planner::attachments::choose_method;
use crate::planner::in_flight::InFlight;
use crate::planner::queue::{Key, State};
use crate::request::{ItemIndex, Method, Outcome, RequestId};
use crate::time::Timestamp;

impl Job {
    pub(super) fn handle_progress(
        &mut self,
        id: RequestId,
        bytes: u64,
        link: &mut Link,
        now: Timestamp,
    ) {
        let Some(position) = self.find_request(id) else {
            return;
        };
        let request = &mut self.in_flight[position];
        if !request.is_receiving() {
            link.latency.record_wait(request.elapsed(now));
        }
        request.record_chunk(bytes, now);
        link.bandwidth.on_chunk(bytes, now);
    }

    pub(super) fn handle_results(
        &mut self,
        id: RequestId,
        outcomes: Vec<(ItemIndex, Outcome)>,
        bytes: u64,
        link: &mut Link,
        now: Timestamp,
    ) {
        let Some(position) = self.find_request(id) else {
            return;
        };
        let request = &self.in_flight[position];
        let method = request.method();
        let was_alone = request.item_count() == 1;
        if let Some((bytes, duration)) = request.download_sample() {
            link.bandwidth.on_response(bytes, duration);
        }
        let found_count = outcomes
            .iter()
            .filter(|(_, outcome)| is_found(outcome))
            .count();
        let bytes_per_doc = bytes / found_count.max(1) as u64;
        if found_count > 0 {
            self.recovery.reset_counts();
            link.congestion(self.config.kind)
                .failed_items()
                .on_success();
            if method.is_read() {
                link.read_size.on_docs(bytes_per_doc);
            }
        }

        let done_count = outcomes
            .iter()
            .filter(|(_, outcome)| *outcome == Outcome::Done)
            .count();
        // A proxy may alter JSON, and every attachment would then be downloaded twice.
        if method == Method::InlineAttachments && done_count < outcomes.len() / 2 {
            self.avoid_method(method, false, link, now);
        }

        let mut unconfirmed = Vec::new();
        for (item, outcome) in outcomes {
            let Some(key) = self.in_flight[position].resolve(item, bytes_per_doc) else {
                continue;
            };
            if method.is_download() && is_found(&outcome) {
                self.queue
                    .add_held_bytes(key, bytes_per_doc.max(self.queue[key].bytes));
            }
            let is_final_read = matches!(method, Method::ReadLatest | Method::ReadSingle);
            if is_final_read && matches!(outcome, Outcome::Error | Outcome::Omitted) {
                unconfirmed.push((key, outcome));
            } else {
                self.apply_outcome(key, outcome, link, now);
            }
        }
        self.confirm_rows(&unconfirmed, was_alone, now);
        self.cut_off_oversized_reads(link);
    }

    pub(super) fn handle_end(
        &mut self,
        id: RequestId,
        failure: Option<Failure>,
        link: &mut Link,
        now: Timestamp,
    ) {
        let Some(position) = self.find_request(id) else {
            return;
        };
        let request = self.in_flight.remove(position);
        if request.pending().is_empty() {
            self.record_success(&request, link, now);
        } else if request.was_cut_off() {
            for &key in request.pending() {
                self.queue.requeue(key, 0);
            }
        } else {
            let failure = failure.unwrap_or(ErrorClass::InvalidResponse.into());
            self.handle_failure(request, failure, link, now);
        }
    }

    fn find_request(&self, id: RequestId) -> Option<usize> {
        self.in_flight.iter().position(|request| request.id() == id)
    }

    fn apply_outcome(&mut self, key: Key, outcome: Outcome, link: &Link, now: Timestamp) {
        let method = self.queue[key].method;
        match outcome {
            Outcome::Stubs(stubs) => {
                // Whatever a response with attachments has not delivered intact gets a GET.
                let preferred = if method.is_read() {
                    Method::MultipartAttachments
                } else {
                    Method::Attachment
                };
                let next = choose_method(preferred, &stubs, &self.config, link, now);
                self.queue.request_attachments(key, next, stubs);
            }
            Outcome::Done => self.queue.set_state(key, State::Finished),
            // A replica may lag, or the revision may have been replaced and compacted.
            _ if method.is_optimization() => self.requeue_with_fallback(&[key], link, now),
            Outcome::Missing => {
                self.queue.set_state(key, State::Finished);
                self.queue.abandon(key.item);
            }
            Outcome::Error | Outcome::Omitted => self.retry_row(key, now),
        }
    }

    fn record_success(&self, request: &InFlight, link: &mut Link, now: Timestamp) {
        let kind = self.config.kind;
        let duration = request.elapsed(now);
        link.on_success(now);
        link.congestion(kind)
            .on_success(duration < self.config.stall_timeout);
        if link.features.is_available(request.method(), now) {
            link.features.enable(request.method());
        }
        if request.method().is_read() {
            link.read_size.on_success(request.item_count(), duration);
        }
        if let Some(sizer) = link.upload_size(kind) {
            sizer.on_success(request.upload_sample(now), now);
        }
    }
}

fn is_found(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Done | Outcome::Stubs(_))
}
