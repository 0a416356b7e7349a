//! A simulated CouchDB and network, reduced to what the planner can observe.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use pouchdb_fast_sync::config::Kind;
use pouchdb_fast_sync::error::{ErrorClass, Failure, Health};
use pouchdb_fast_sync::request::{ItemIndex, Method, Outcome, Request, Stubs};
use pouchdb_fast_sync::time::Timestamp;

use crate::rng::Rng;

/// The capabilities and contents of a server. It always responds to a request in the same way.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) unsupported: Vec<Method>,
    /// Larger requests fail with status 413.
    pub(crate) max_items: Option<usize>,
    /// Minimum time between a request and its response.
    pub(crate) latency_ms: u64,
    pub(crate) doc_bytes: u64,
    /// The attachments of each document that has any.
    pub(crate) attachment_sizes: Vec<u64>,
    pub(crate) attachment_percent: u64,
    pub(crate) defects: BTreeMap<ItemIndex, Defect>,
}

/// What is wrong with an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    Missing,
    /// Updated and compacted, so that only a request with `latest=true` returns a document.
    Superseded,
    /// A corrupt document, which spoils the other rows of a `_bulk_get`.
    ErrorInEveryRow,
    FailsRequest(ErrorClass),
    FailsAttachments,
}

/// Failures that have nothing to do with the items.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    /// The probability that a request hits a random fault.
    pub(crate) percent: u64,
    /// During this time, all requests and probes fail.
    pub(crate) outage_ms: Range<u64>,
    pub(crate) outage_health: Health,
}

pub(crate) struct Response {
    /// One for each item or, if there is a failure, those that preceded it.
    pub(crate) outcomes: Vec<(ItemIndex, Outcome)>,
    pub(crate) failure: Option<Failure>,
}

impl Response {
    fn failed(failure: impl Into<Failure>) -> Self {
        Self {
            outcomes: Vec::new(),
            failure: Some(failure.into()),
        }
    }
}

pub(crate) fn is_read(method: Method) -> bool {
    matches!(
        method,
        Method::ReadOneReplica | Method::ReadLatest | Method::ReadSingle
    )
}

pub(crate) fn is_bulk_attachments(method: Method) -> bool {
    matches!(
        method,
        Method::MultipartAttachments | Method::InlineAttachments
    )
}

impl Server {
    pub(crate) fn is_intact(&self, item: ItemIndex) -> bool {
        matches!(self.defects.get(&item), None | Some(Defect::Superseded))
    }

    /// Returns the size with which the host enqueues an item.
    pub(crate) fn item_size(&self, kind: Kind, item: ItemIndex) -> u64 {
        let data_bytes = self.attachment_bytes();
        match kind {
            Kind::Read(_) => 0,
            Kind::Diff | Kind::PostOnce | Kind::Single => 80,
            Kind::Attachment(_) => self.attachment_sizes[0],
            Kind::Write(_) if self.has_attachments(item) => self.doc_bytes + data_bytes * 4 / 3,
            Kind::Write(_) => self.doc_bytes,
        }
    }

    /// Returns how many bytes `request` downloads for each item that it finds.
    pub(crate) fn download_bytes(&self, request: &Request) -> u64 {
        match request.method {
            method if is_read(method) => self.doc_bytes,
            method if is_bulk_attachments(method) => self.attachment_bytes(),
            Method::Attachment => self.attachment_sizes[request.attachment.unwrap_or(0) as usize],
            _ => 0,
        }
    }

    pub(crate) fn respond(&self, request: &Request) -> Response {
        let Request { method, items, .. } = request;
        if self.unsupported.contains(method) {
            return Response::failed(ErrorClass::Unsupported);
        }
        if self.max_items.is_some_and(|max| items.len() > max) {
            return Response::failed(ErrorClass::TooLarge);
        }
        let has_attachments = is_bulk_attachments(*method) || *method == Method::Attachment;
        let mut is_corrupt = false;
        for defect in items.iter().filter_map(|item| self.defects.get(item)) {
            match *defect {
                Defect::FailsRequest(class) => return Response::failed(class),
                Defect::FailsAttachments if has_attachments => {
                    return Response::failed(ErrorClass::ServerError);
                }
                Defect::ErrorInEveryRow => is_corrupt = true,
                _ => {}
            }
        }
        let outcome_of = |item| match self.defects.get(&item) {
            _ if !is_read(*method) => Outcome::Done,
            _ if is_corrupt => Outcome::Error,
            Some(Defect::Missing) => Outcome::Missing,
            Some(Defect::Superseded) if request.single_replica => Outcome::Missing,
            _ if self.has_attachments(item) => self.stubs(),
            _ => Outcome::Done,
        };
        Response {
            outcomes: items.iter().map(|&item| (item, outcome_of(item))).collect(),
            failure: None,
        }
    }

    fn has_attachments(&self, item: ItemIndex) -> bool {
        Rng::new(item.into()).next_bool(self.attachment_percent)
    }

    fn attachment_bytes(&self) -> u64 {
        self.attachment_sizes.iter().sum()
    }

    fn stubs(&self) -> Outcome {
        Outcome::Stubs(Stubs {
            sizes: self.attachment_sizes.clone(),
            compressible_bytes: 0,
            doc_bytes: self.doc_bytes,
            allows_bulk: true,
        })
    }
}

impl Faults {
    pub(crate) const NONE: Self = Self {
        percent: 0,
        outage_ms: 0..0,
        outage_health: Health::Down,
    };

    pub(crate) fn health(&self, now: Timestamp) -> Health {
        if self.outage_ms.contains(&now.as_millis()) {
            self.outage_health
        } else {
            Health::Responding
        }
    }

    /// Returns what reaches the host of the server's response.
    pub(crate) fn respond(
        &self,
        server: &Server,
        request: &Request,
        now: Timestamp,
        rng: &mut Rng,
    ) -> Response {
        use ErrorClass::{GatewayError, Network, Permanent, Rejected, Timeout};
        match self.health(now) {
            Health::Down => Response::failed(rng.choose(&[Network, Timeout, GatewayError])),
            Health::Refusing => Response::failed(rng.choose(&[Rejected, Permanent])),
            Health::Responding if rng.next_bool(self.percent) => inject_fault(server, request, rng),
            Health::Responding => server.respond(request),
        }
    }
}

fn inject_fault(server: &Server, request: &Request, rng: &mut Rng) -> Response {
    use ErrorClass::*;
    let mut response = server.respond(request);
    let method = request.method;
    let position = rng.next_below(request.items.len() as u64) as usize;
    match rng.next_below(10) {
        0..3 => {
            return Response::failed(rng.choose(&[Timeout, Network, ServerError, GatewayError]));
        }
        3 => return Response::failed(rng.choose(&[TooLarge, Rejected, Unsupported, Permanent])),
        4 => {
            let retry_after = rng.choose(&[None, None, Some(0), Some(3), Some(3_600)]);
            return Response::failed(Failure {
                status: Some(rng.choose(&[408, 429, 503])),
                retry_after: retry_after.map(Duration::from_secs),
                ..Throttled.into()
            });
        }
        5..8 if response.failure.is_none() => {
            response.outcomes[position].1 = match method {
                Method::Diff | Method::PostOnce => Outcome::Done,
                Method::Attachment => Outcome::Missing,
                // The data does not match its digest.
                _ if is_bulk_attachments(method) => server.stubs(),
                _ if is_read(method) && rng.next_bool(50) => Outcome::Omitted,
                _ if rng.next_bool(50) => Outcome::Error,
                _ => return response,
            };
        }
        _ => {
            let invalid = if method == Method::MultipartAttachments {
                InvalidPart
            } else {
                InvalidResponse
            };
            response
                .outcomes
                .truncate(position + rng.next_below(2) as usize);
            response.failure = rng
                .choose(&[None, Some(Network), Some(invalid)])
                .map(Failure::from);
        }
    }
    response
}
