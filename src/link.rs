//! What is known about one database and the way to it. All attempts with that database share it,
//! and it outlives them.

mod bandwidth;
mod congestion;
mod download_size;
mod latency;
mod local_write_size;
mod method_support;
mod page_size;
mod throttle;
mod uplink;
mod upload_limit;
mod upload_size;

use std::cell::RefCell;
use std::rc::Rc;

use self::bandwidth::BandwidthEstimator;
use self::congestion::Congestion;
use self::download_size::ReadHistory;
pub(crate) use self::download_size::{Demand, DownloadSizer};
use self::latency::LatencyEstimator;
use self::local_write_size::LocalWriteSizer;
use self::method_support::MethodSupport;
use self::page_size::FeedHistory;
pub(crate) use self::page_size::{FailedPage, PageSizer};
use self::throttle::Throttle;
pub(crate) use self::uplink::UploadSample;
use self::upload_size::UploadSizer;
use crate::request::Traffic;
use crate::retry_policy::FAILURE_MEMORY;
use crate::time::{Duration, Timestamp};

/// A link that several attempts use. None of them keeps it borrowed.
pub type SharedLink = Rc<RefCell<Link>>;

/// The model of one database's link. It starts without any knowledge.
#[derive(Debug, Default)]
pub struct Link {
    /// The shortest round trip of any request so far, or zero. The host measures it.
    pub round_trip: Duration,
    pub(crate) bandwidth: BandwidthEstimator,
    pub(crate) latency: LatencyEstimator,
    pub(crate) reads: ReadHistory,
    pub(crate) feed: FeedHistory,
    pub(crate) methods: MethodSupport,
    pub(crate) local_write_size: LocalWriteSizer,
    // A byte of a diff costs the server much more time than one of a document.
    diff_size: UploadSizer,
    write_size: UploadSizer,
    // A failing endpoint must not slow down the others.
    diffs: Congestion,
    downloads: Congestion,
    writes: Congestion,
    // A quota for writes must not stop the downloads.
    download_throttle: Throttle,
    upload_throttle: Throttle,
    latest_failure_at: Option<Timestamp>,
    /// A probe has failed, and no request has succeeded since.
    has_outage: bool,
}

impl Link {
    pub(crate) fn on_failure(&mut self, now: Timestamp) {
        self.latest_failure_at = Some(now);
    }

    pub(crate) fn on_outage(&mut self) {
        self.has_outage = true;
    }

    /// The failures during an outage say nothing about the requests that the server can handle.
    pub(crate) fn on_success(&mut self, traffic: Traffic, now: Timestamp) {
        self.throttle(traffic).on_success();
        if std::mem::take(&mut self.has_outage) {
            self.lift_limits();
        }
        self.forget_old_failures(now);
    }

    pub(crate) fn forget_old_failures(&mut self, now: Timestamp) {
        if self
            .latest_failure_at
            .is_some_and(|failure_at| now >= failure_at + FAILURE_MEMORY)
        {
            self.lift_limits();
        }
    }

    fn lift_limits(&mut self) {
        self.latest_failure_at = None;
        self.download_throttle.stop_pacing();
        self.upload_throttle.stop_pacing();
        self.reads.lift_limit();
        for congestion in [&mut self.diffs, &mut self.downloads, &mut self.writes] {
            congestion.lift_limits();
        }
    }

    pub(crate) fn congestion(&self, traffic: Traffic) -> &Congestion {
        match traffic {
            Traffic::Diffs => &self.diffs,
            Traffic::Downloads => &self.downloads,
            Traffic::Writes => &self.writes,
        }
    }

    pub(crate) fn congestion_mut(&mut self, traffic: Traffic) -> &mut Congestion {
        match traffic {
            Traffic::Diffs => &mut self.diffs,
            Traffic::Downloads => &mut self.downloads,
            Traffic::Writes => &mut self.writes,
        }
    }

    pub(crate) fn throttle(&mut self, traffic: Traffic) -> &mut Throttle {
        match traffic {
            Traffic::Downloads => &mut self.download_throttle,
            Traffic::Diffs | Traffic::Writes => &mut self.upload_throttle,
        }
    }

    /// Returns `None` unless the items travel in the bodies of requests.
    pub(crate) fn upload_size(&mut self, traffic: Traffic) -> Option<&mut UploadSizer> {
        match traffic {
            Traffic::Diffs => Some(&mut self.diff_size),
            Traffic::Writes => Some(&mut self.write_size),
            Traffic::Downloads => None,
        }
    }
}
