//! A simulated CouchDB and network, reduced to what the planner can observe.

use pouchdb_fast_sync::error::{ErrorClass, Failure};
use pouchdb_fast_sync::request::{Request, RevisionIndex, RevisionResult, StubSizes};

use crate::rng::Rng;

/// The capabilities, contents and faults of a simulated server.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) is_couchdb: bool,
    pub(crate) supports_bulk_get: bool,
    pub(crate) supports_multipart: bool,
    /// Larger requests fail with status 413.
    pub(crate) max_revisions_per_request: Option<usize>,
    /// Minimum time between a request and its response.
    pub(crate) latency_ms: u64,
    /// Time after which the host fails a request that gets no response.
    pub(crate) stall_ms: u64,
    /// Approximate share of revisions that are [`RevisionKind::Rejected`].
    pub(crate) rejected_percent: u64,
    /// Controls the share of revisions that are [`RevisionKind::WithAttachments`].
    pub(crate) attachment_percent: u64,
    /// Probability that a request hits a random fault, while `remaining_faults` is above zero.
    pub(crate) fault_percent: u64,
    pub(crate) remaining_faults: u64,
}

/// How a request ends.
#[derive(Debug)]
pub(crate) struct RequestOutcome {
    /// A result for every revision or, if `error` is set, the results that preceded the error.
    pub(crate) results: Vec<RevisionResult>,
    pub(crate) error: Option<Failure>,
}

/// How the server responds to a request for a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RevisionKind {
    /// A document without attachments.
    Plain,
    WithAttachments,
    /// Updated and compacted, so that only a request with `latest=true` returns a document.
    Superseded,
    /// Missing, even with `latest=true`.
    Missing,
    /// Makes every request that includes it fail.
    Rejected,
    /// Has an error as its result, without affecting the other revisions of the request.
    Unreadable,
}

impl Server {
    /// Returns the kind of a revision, which is always the same for the same `seed`.
    pub(crate) fn revision_kind(&self, revision: RevisionIndex, seed: u64) -> RevisionKind {
        // Multiplying modulo a prime spreads the rejected revisions over the queue.
        if u64::from(revision) * 7 % 97 < self.rejected_percent {
            return RevisionKind::Rejected;
        }
        let mut rng = Rng::new(seed ^ u64::from(revision) << 20);
        match rng.next_below(100) {
            0..2 => RevisionKind::Missing,
            2..5 => RevisionKind::Superseded,
            5 if self.rejected_percent > 0 => RevisionKind::Unreadable,
            roll if roll + 6 < self.attachment_percent => RevisionKind::WithAttachments,
            _ => RevisionKind::Plain,
        }
    }

    /// Decides how `request` ends. `kinds` holds the kind of each requested revision.
    pub(crate) fn handle_request(
        &mut self,
        request: &Request,
        kinds: &[RevisionKind],
        rng: &mut Rng,
    ) -> RequestOutcome {
        let params = &request.params;
        if !self.supports_bulk_get {
            return fail_with(ErrorClass::Unsupported.into());
        }
        if params.multipart && !self.supports_multipart {
            return fail_with(ErrorClass::Unsupported.into());
        }
        if self
            .max_revisions_per_request
            .is_some_and(|max| kinds.len() > max)
        {
            return fail_with(ErrorClass::TooLarge.into());
        }
        if kinds.contains(&RevisionKind::Rejected) {
            let classes = [
                ErrorClass::Rejected,
                ErrorClass::GatewayError,
                ErrorClass::ServerError,
            ];
            return fail_with(rng.choose(&classes).into());
        }
        let results = kinds
            .iter()
            .map(|kind| match kind {
                RevisionKind::Missing => RevisionResult::Missing,
                RevisionKind::Superseded if !params.latest => RevisionResult::Missing,
                RevisionKind::WithAttachments if params.multipart => RevisionResult::Found,
                RevisionKind::WithAttachments => RevisionResult::FoundWithStubs(StubSizes {
                    doc_bytes: 100,
                    attachment_count: 1,
                    attachment_bytes: 5_000,
                }),
                RevisionKind::Unreadable | RevisionKind::Rejected => RevisionResult::Error,
                RevisionKind::Plain | RevisionKind::Superseded => RevisionResult::Found,
            })
            .collect();
        if self.remaining_faults == 0 || !rng.next_bool(self.fault_percent) {
            return RequestOutcome {
                results,
                error: None,
            };
        }
        self.remaining_faults -= 1;
        inject_fault(request, results, rng)
    }
}

/// Applies a random fault to a response that would otherwise hold `results`.
fn inject_fault(
    request: &Request,
    mut results: Vec<RevisionResult>,
    rng: &mut Rng,
) -> RequestOutcome {
    match rng.next_below(9) {
        0 => fail_with(ErrorClass::Timeout.into()),
        1 => fail_with(
            rng.choose(&[ErrorClass::ServerError, ErrorClass::GatewayError])
                .into(),
        ),
        2 | 3 => fail_with(ErrorClass::Network.into()),
        4 => fail_with(ErrorClass::InvalidResponse.into()),
        5 => fail_with(Failure {
            status: Some(rng.choose(&[429, 503])),
            ..ErrorClass::Throttled.into()
        }),
        6 if request.params.multipart && !results.is_empty() => {
            let corrupt_index = rng.next_below(results.len() as u64) as usize;
            results[corrupt_index] = RevisionResult::Error;
            RequestOutcome {
                results,
                error: None,
            }
        }
        _ => {
            results.truncate(rng.next_below(results.len() as u64 + 1) as usize);
            let class = rng.choose(&[ErrorClass::Network, ErrorClass::InvalidPart]);
            let error = Some(class.into());
            RequestOutcome { results, error }
        }
    }
}

fn fail_with(error: Failure) -> RequestOutcome {
    RequestOutcome {
        results: Vec::new(),
        error: Some(error),
    }
}
