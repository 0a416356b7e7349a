//! What a planner has learned about the link to its remote database, and about the server. All
//! jobs share it, and it outlives them.

mod bandwidth;
mod congestion;
mod features;
mod latency;
mod read_size;
mod throttle;
mod upload_size;

use self::bandwidth::BandwidthEstimator;
use self::congestion::Congestion;
use self::features::Features;
use self::latency::LatencyEstimator;
use self::read_size::ReadSizer;
use self::throttle::Throttle;
pub(crate) use self::upload_size::{UploadSample, UploadSizer};
use crate::config::Kind;

/// The parts of the model. Each keeps its state private.
#[derive(Debug, Default)]
pub(crate) struct Link {
    pub(crate) bandwidth: BandwidthEstimator,
    pub(crate) latency: LatencyEstimator,
    pub(crate) read_size: ReadSizer,
    pub(crate) throttle: Throttle,
    pub(crate) features: Features,
    // A byte of a diff costs the server much more time than one of a document.
    diff_size: UploadSizer,
    write_size: UploadSizer,
    // A failing endpoint must not slow down the others.
    diffs: Congestion,
    downloads: Congestion,
    writes: Congestion,
}

impl Link {
    pub(crate) fn congestion(&mut self, kind: Kind) -> &mut Congestion {
        match kind {
            Kind::Diff | Kind::Check => &mut self.diffs,
            Kind::Read | Kind::Attachment => &mut self.downloads,
            Kind::Write => &mut self.writes,
        }
    }

    /// Returns `None` unless the planner sizes the request bodies of this kind.
    pub(crate) fn upload_size(&mut self, kind: Kind) -> Option<&mut UploadSizer> {
        match kind {
            Kind::Diff => Some(&mut self.diff_size),
            Kind::Write => Some(&mut self.write_size),
            Kind::Read | Kind::Attachment | Kind::Check => None,
        }
    }
}
