//! The databases and the network of a scenario, reduced to what an attempt can observe.

use pouchdb_fast_sync::error::{ErrorClass, Failure, Health};
use pouchdb_fast_sync::request::{Method, Outcome, Request, Stubs};
use pouchdb_fast_sync::time::Duration;

use crate::rng::Rng;
use crate::scenario::{Defect, Doc, Scenario};

pub(crate) struct Reply {
    /// One for each item or, if there is a failure, for those that have preceded it.
    pub(crate) outcomes: Vec<Outcome>,
    pub(crate) failure: Option<Failure>,
}

impl From<Failure> for Reply {
    fn from(failure: Failure) -> Self {
        Self {
            outcomes: Vec::new(),
            failure: Some(failure),
        }
    }
}

pub(crate) fn is_read(method: Method) -> bool {
    use Method::{LocalRead, ReadLatest, ReadOneReplica, ReadSingle};
    matches!(method, ReadOneReplica | ReadLatest | ReadSingle | LocalRead)
}

pub(crate) fn is_diff(method: Method) -> bool {
    matches!(
        method,
        Method::Diff | Method::AssumeAbsent | Method::AssumeEdits
    )
}

fn with_status(class: ErrorClass) -> Failure {
    let status = match class {
        ErrorClass::Network | ErrorClass::Timeout | ErrorClass::InvalidResponse => None,
        ErrorClass::ServerError | ErrorClass::GatewayError => Some(500),
        _ => Some(400),
    };
    Failure {
        status,
        ..class.into()
    }
}

impl Scenario {
    pub(crate) fn health(&self, now_ms: u64) -> Health {
        if now_ms < self.faults.end_ms && self.faults.outage_ms.contains(&now_ms) {
            self.faults.outage_health
        } else {
            Health::Responding
        }
    }

    /// Returns the failure of a request to a server that has nothing to do with its contents.
    pub(crate) fn draw_fault(&self, now_ms: u64, rng: &mut Rng) -> Option<Failure> {
        use ErrorClass::*;
        let classes: &[_] = match self.health(now_ms) {
            Health::Down => &[Network, Timeout, GatewayError],
            Health::Refusing => &[Rejected, Permanent],
            _ if now_ms >= self.faults.end_ms || !rng.next_bool(self.faults.request_percent) => {
                return None;
            }
            _ if rng.next_bool(15) => {
                let retry_after = rng.choose(&[None, None, Some(0), Some(3)]);
                return Some(Failure {
                    status: Some(rng.choose(&[408, 429, 503])),
                    retry_after: retry_after.map(Duration::from_secs),
                    ..Throttled.into()
                });
            }
            _ if rng.next_bool(15) => &[TooLarge, Rejected, Unsupported, Permanent],
            _ => &[Network, Timeout, InvalidResponse, ServerError, GatewayError],
        };
        Some(with_status(rng.choose(classes)))
    }

    pub(crate) fn uses_network(&self, method: Method) -> bool {
        match method {
            Method::Diff | Method::Write => !self.settings.is_target_local,
            _ => !is_diff(method) && !self.settings.is_source_local,
        }
    }

    /// `docs` are the items of the request, with `is_present` as the target has them by now.
    pub(crate) fn reply(
        &self,
        request: &Request,
        docs: &[Doc],
        now_ms: u64,
        rng: &mut Rng,
    ) -> Reply {
        let method = request.method;
        let mut reply = self.reply_without_faults(method, docs);
        let fault = self.draw_fault(now_ms, rng);
        if let Some(failure) = fault.filter(|_| self.uses_network(method)) {
            // A download may break after some of its documents.
            let is_truncated = is_read(method) && failure.status.is_none();
            let count = if is_truncated {
                rng.next_below(docs.len() as u64)
            } else {
                0
            };
            reply.outcomes.truncate(count as usize);
            reply.failure = Some(failure);
        }
        reply
    }

    fn reply_without_faults(&self, method: Method, docs: &[Doc]) -> Reply {
        if self.unsupported.contains(&method) {
            return with_status(ErrorClass::Unsupported).into();
        }
        // The removals of a group cannot be divided, so the limit leaves room for them.
        let counted = docs
            .iter()
            .filter(|doc| method != Method::Write || !doc.is_removal());
        if self.uses_network(method) && counted.count() > self.max_items {
            return with_status(ErrorClass::TooLarge).into();
        }
        // A defect shows on the first way over the network.
        let is_pushed = self.settings.is_source_local;
        let meets_defects = if is_pushed {
            method == Method::Write
        } else {
            is_read(method)
        };
        for doc in docs.iter().filter(|_| meets_defects) {
            if let Some(Defect::FailsRequest(class)) = doc.defect {
                return with_status(class).into();
            }
        }
        let outcome_of = |doc: &Doc| match method {
            Method::Diff if doc.is_present => Outcome::Done,
            // The host finds that an assumption does not hold, or is wrong about it.
            Method::AssumeEdits if doc.is_present => Outcome::Omitted,
            _ if is_diff(method) => Outcome::Lacking,
            _ if !is_read(method) => Outcome::Done,
            Method::ReadOneReplica if doc.lags => Outcome::Missing,
            _ if meets_defects && doc.defect == Some(Defect::Missing) => Outcome::Missing,
            _ if doc.file_bytes == 0 => Outcome::Done,
            _ => Outcome::Stubs(Stubs {
                sizes: vec![doc.file_bytes],
                compressible_bytes: 0,
                doc_bytes: self.doc_bytes,
                allows_bulk: true,
                is_large: doc.has_large_file(),
            }),
        };
        Reply {
            outcomes: docs.iter().map(outcome_of).collect(),
            failure: None,
        }
    }
}
