//! The host's view of one job. It follows the events, and asserts that each command fits them.

use std::collections::{BTreeMap, BTreeSet};

use pouchdb_fast_sync::config::{JobConfig, Kind, ReadSettings};
use pouchdb_fast_sync::error::{ErrorClass, Health};
use pouchdb_fast_sync::planner::{Command, Event};
use pouchdb_fast_sync::request::{ItemIndex, Method, Outcome, Request, RequestId};

use crate::server::{Server, is_bulk_attachments, is_read};

/// Allows for every split, fallback and retry of an item and its attachments.
const MAX_REQUESTS_PER_ITEM: u32 = 60;

/// What the host wants from a job.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) config: JobConfig,
    pub(crate) item_count: u32,
    /// See [`Event::Awaited`].
    pub(crate) max_items: u32,
    pub(crate) waits_for_all: bool,
    pub(crate) cancelled_at_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct Item {
    /// The positions of the attachments without data, once the item itself is transferred.
    lacking: Option<BTreeSet<u32>>,
    /// Whether the planner has reason to deliver the item although it is incomplete.
    is_unavailable: bool,
    /// The server has responded with a 4xx status, which an outage does not explain.
    was_rejected: bool,
    held_bytes: u64,
    request_count: u32,
}

impl Item {
    fn is_complete(&self) -> bool {
        self.lacking.as_ref().is_some_and(BTreeSet::is_empty)
    }

    fn is_settled(&self) -> bool {
        self.is_complete() || self.is_unavailable
    }
}

pub(crate) struct Host<'a> {
    pub(crate) workload: Workload,
    server: &'a Server,
    items: Vec<Item>,
    /// Each request only lists the items that have no outcome yet.
    in_flight: BTreeMap<RequestId, Request>,
    delivered_count: u32,
    /// The delivered items that have been written, and have left the buffer.
    released_count: u32,
    is_waiting: bool,
    latest_probe: Option<Health>,
    has_failed: bool,
}

impl<'a> Host<'a> {
    pub(crate) fn new(workload: Workload, server: &'a Server) -> Self {
        Self {
            workload,
            server,
            items: Vec::new(),
            in_flight: BTreeMap::new(),
            delivered_count: 0,
            released_count: 0,
            is_waiting: false,
            latest_probe: None,
            has_failed: false,
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_failed || self.delivered_count == self.workload.item_count
    }

    pub(crate) fn incomplete_deliveries(&self) -> impl Iterator<Item = ItemIndex> {
        (0..self.delivered_count).filter(|&item| !self.items[item as usize].is_complete())
    }

    pub(crate) fn record(&mut self, event: &Event) {
        match event {
            Event::Enqueued(sizes) => self.items.extend(sizes.iter().map(|_| Item::default())),
            Event::Awaited { .. } => {
                self.is_waiting = true;
                self.released_count = self.delivered_count;
            }
            Event::Progress { .. } => {}
            Event::Results {
                request, outcomes, ..
            } => {
                for (item, outcome) in outcomes {
                    self.record_outcome(*request, *item, outcome);
                }
            }
            Event::Ended { request, failure } => {
                use ErrorClass::{Permanent, Rejected, TooLarge, Unsupported};
                let class = failure.map(|failure| failure.class);
                for item in self.in_flight.remove(request).unwrap().items {
                    self.items[item as usize].was_rejected |=
                        matches!(class, Some(Permanent | Rejected | TooLarge | Unsupported));
                }
            }
            Event::Probed(health) => self.latest_probe = Some(*health),
        }
    }

    pub(crate) fn check(&mut self, command: &Command) {
        match *command {
            Command::Send(ref request) => {
                self.check_items(request);
                assert!(self.in_flight.insert(request.id, request.clone()).is_none());
                self.check_limits(request);
            }
            Command::Probe | Command::CutOff(_) | Command::Disable(_) => {}
            Command::FailItem(item) => {
                match self.latest_probe {
                    Some(Health::Down) => assert!(self.items[item as usize].was_rejected),
                    health => assert_eq!(health, Some(Health::Responding)),
                }
                assert!(item >= self.delivered_count);
                self.items[item as usize].is_unavailable = true;
            }
            Command::Deliver { count } => self.check_delivery(count),
            Command::Fail { cause } => {
                assert!(self.is_waiting);
                assert!(
                    cause >= self.delivered_count,
                    "the host has dropped the error"
                );
                self.has_failed = true;
            }
        }
    }

    fn record_outcome(&mut self, id: RequestId, index: ItemIndex, outcome: &Outcome) {
        let request = self.in_flight.get_mut(&id).unwrap();
        request.items.retain(|&other| other != index);
        let item = &mut self.items[index as usize];
        match (outcome, request.attachment) {
            (Outcome::Done, Some(position)) => {
                item.lacking.as_mut().unwrap().remove(&position);
            }
            (Outcome::Done, None) => item.lacking = Some(BTreeSet::new()),
            (Outcome::Stubs(stubs), _) => {
                item.lacking = Some((0..stubs.sizes.len() as u32).collect());
                item.is_unavailable = false;
            }
            _ => {
                item.is_unavailable = matches!(
                    request.method,
                    Method::ReadLatest | Method::ReadSingle | Method::Attachment
                );
                return;
            }
        }
        item.held_bytes += self.server.download_bytes(request);
    }

    fn check_items(&mut self, request: &Request) {
        assert!(request.items.is_sorted_by(|a, b| a < b));
        assert!(request.items[0] >= self.delivered_count);
        // An item that is only sent along with failing ones has not been tried itself.
        let first = &mut self.items[request.items[0] as usize];
        first.request_count += 1;
        assert!(first.request_count <= MAX_REQUESTS_PER_ITEM);

        for &index in &request.items {
            let is_needed = match (&self.items[index as usize].lacking, request.attachment) {
                (Some(lacking), Some(position)) => lacking.contains(&position),
                (Some(lacking), None) => is_bulk_attachments(request.method) && !lacking.is_empty(),
                (None, position) => position.is_none() && !is_bulk_attachments(request.method),
            };
            assert!(is_needed, "item {index} does not need {request:?}");
            let is_duplicate = self
                .requests_for(index)
                .any(|other| other.attachment == request.attachment);
            assert!(!is_duplicate, "item {index} is already in flight");
        }
    }

    fn check_limits(&self, request: &Request) {
        let kind = &self.workload.config.kind;
        let read = kind.read_settings();
        assert!(read.is_some_and(|read| read.is_couchdb) || !request.single_replica);
        let is_multipart = request.method == Method::MultipartAttachments;
        assert!(read.is_some_and(|read| read.allows_multipart) || !is_multipart);
        assert_eq!(
            matches!(kind, Kind::Write(_)),
            request.method == Method::Write
        );
        match kind {
            Kind::Read(ReadSettings { limits, .. }) | Kind::Attachment(limits) => {
                assert!(self.in_flight.len() as u32 <= limits.concurrency.unwrap_or(u32::MAX));
                let is_next = request.items[0] == self.delivered_count;
                assert!(is_next || self.buffered_bytes() <= limits.max_buffer_bytes);
            }
            Kind::Write(_) | Kind::PostOnce | Kind::Single => {
                assert_eq!(self.in_flight.len(), 1);
                let unsent = (self.delivered_count..)
                    .filter(|&item| !self.items[item as usize].is_settled());
                assert_eq!(
                    request.items,
                    Vec::from_iter(unsent.take(request.items.len()))
                );
            }
            Kind::Diff => {}
        }
    }

    fn check_delivery(&mut self, count: u32) {
        assert!(self.is_waiting);
        assert!((1..=self.workload.max_items).contains(&count));
        for index in self.delivered_count..self.delivered_count + count {
            let item = &self.items[index as usize];
            assert!(item.is_settled(), "item {index}: {item:?}");
            assert_eq!(self.requests_for(index).next(), None);
        }
        self.is_waiting = false;
        self.delivered_count += count;
    }

    fn requests_for(&self, item: ItemIndex) -> impl Iterator<Item = &Request> {
        let requests = self.in_flight.values();
        requests.filter(move |request| request.items.contains(&item))
    }

    /// Documents in flight only count once the planner has seen the size of one.
    fn buffered_bytes(&self) -> u64 {
        let knows_doc_size = self.items.iter().any(|item| item.held_bytes > 0);
        let expected = self
            .in_flight
            .values()
            .filter(|request| knows_doc_size || !is_read(request.method))
            .map(|request| request.items.len() as u64 * self.server.download_bytes(request));
        let unreleased = self.items[self.released_count as usize..].iter();
        unreleased.map(|item| item.held_bytes).chain(expected).sum()
    }
}
