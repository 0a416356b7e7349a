//! What a planner has learned about the link to its remote database, and about the server. All
//! jobs share it, and it outlives them.

mod bandwidth;
mod congestion;
mod latency;
mod method_support;
mod read_size;
mod throttle;
mod uplink;
mod upload_limit;
mod upload_size;

use self::bandwidth::BandwidthEstimator;
use self::congestion::Congestion;
use self::latency::LatencyEstimator;
use self::method_support::MethodSupport;
use self::read_size::ReadSizer;
use self::throttle::Throttle;
pub(crate) use self::uplink::UploadSample;
use self::upload_size::UploadSizer;
use crate::config::Kind;
use crate::retry_policy::FAILURE_MEMORY;
use crate::time::Timestamp;

/// The parts of the model. Each keeps its state private.
#[derive(Debug, Default)]
pub(crate) struct Link {
    pub(crate) bandwidth: BandwidthEstimator,
    pub(crate) latency: LatencyEstimator,
    pub(crate) read_size: ReadSizer,
    pub(crate) methods: MethodSupport,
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
    pub(crate) fn on_success(&mut self, kind: &Kind, now: Timestamp) {
        if let Some(throttle) = self.throttle_mut(kind) {
            throttle.on_success();
        }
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
        self.read_size.lift_limit();
        for congestion in [&mut self.diffs, &mut self.downloads, &mut self.writes] {
            congestion.lift_limits();
        }
    }

    pub(crate) fn congestion(&self, kind: &Kind) -> &Congestion {
        match kind {
            Kind::Diff | Kind::PostOnce | Kind::Single => &self.diffs,
            Kind::Read(_) | Kind::Attachment(_) => &self.downloads,
            Kind::Write(_) => &self.writes,
        }
    }

    pub(crate) fn congestion_mut(&mut self, kind: &Kind) -> &mut Congestion {
        match kind {
            Kind::Diff | Kind::PostOnce | Kind::Single => &mut self.diffs,
            Kind::Read(_) | Kind::Attachment(_) => &mut self.downloads,
            Kind::Write(_) => &mut self.writes,
        }
    }

    /// Returns `None` for a request that only follows its own backoff.
    pub(crate) fn throttle(&self, kind: &Kind) -> Option<&Throttle> {
        match kind {
            Kind::Read(_) | Kind::Attachment(_) => Some(&self.download_throttle),
            Kind::Diff | Kind::Write(_) | Kind::PostOnce => Some(&self.upload_throttle),
            Kind::Single => None,
        }
    }

    pub(crate) fn throttle_mut(&mut self, kind: &Kind) -> Option<&mut Throttle> {
        match kind {
            Kind::Read(_) | Kind::Attachment(_) => Some(&mut self.download_throttle),
            Kind::Diff | Kind::Write(_) | Kind::PostOnce => Some(&mut self.upload_throttle),
            Kind::Single => None,
        }
    }

    /// Returns `None` unless the planner sizes the request bodies of this kind.
    pub(crate) fn upload_size(&self, kind: &Kind) -> Option<&UploadSizer> {
        match kind {
            Kind::Diff => Some(&self.diff_size),
            Kind::Write(_) => Some(&self.write_size),
            Kind::Read(_) | Kind::Attachment(_) | Kind::PostOnce | Kind::Single => None,
        }
    }

    pub(crate) fn upload_size_mut(&mut self, kind: &Kind) -> Option<&mut UploadSizer> {
        match kind {
            Kind::Diff => Some(&mut self.diff_size),
            Kind::Write(_) => Some(&mut self.write_size),
            Kind::Read(_) | Kind::Attachment(_) | Kind::PostOnce | Kind::Single => None,
        }
    }
}
