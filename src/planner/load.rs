//! The use of the link, which each job considers before it adds a request.

/// What the jobs with normal priority have in flight.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) diff_count: usize,
    pub(super) download_count: usize,
    pub(super) has_uploads: bool,
    /// The bytes that have yet to pass the downlink.
    pub(super) download_bytes: u64,
}
