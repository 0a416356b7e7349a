//! What a seed stands for: a source, its settings, and all that goes wrong.

use std::ops::Range;

use pouchdb_fast_sync::error::{ErrorClass, Health};
use pouchdb_fast_sync::messages::RowFlags;
use pouchdb_fast_sync::request::Method;
use pouchdb_fast_sync::settings::{Settings, SourceTraits};

use crate::rng::Rng;

/// From this size on, `files_last` skips a document.
const LARGE_FILE_BYTES: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Creation,
    Edit,
    /// An edit that only removes a file.
    FileRemoval,
    Deletion,
}

/// What is wrong with a document, whenever it is transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// It is listed, but reported as missing.
    Missing,
    FailsRequest(ErrorClass),
}

/// A document, which has one row in the feed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doc {
    pub(crate) change: Change,
    /// The size of its attachment, or 0.
    pub(crate) file_bytes: u64,
    /// The target has had it from the start.
    pub(crate) is_present: bool,
    /// The host believes so, because it has just pulled it.
    pub(crate) is_echo: bool,
    /// The first replica that responds lacks it.
    pub(crate) lags: bool,
    pub(crate) defect: Option<Defect>,
    /// When it enters the feed.
    pub(crate) saved_at_ms: u64,
}

impl Doc {
    pub(crate) fn is_removal(&self) -> bool {
        matches!(self.change, Change::FileRemoval | Change::Deletion)
    }

    pub(crate) fn has_large_file(&self) -> bool {
        self.file_bytes >= LARGE_FILE_BYTES
    }

    pub(crate) fn flags(&self) -> RowFlags {
        let own = match self.change {
            Change::Creation => 0,
            Change::Edit | Change::FileRemoval => RowFlags::EDIT.0,
            Change::Deletion => RowFlags::EDIT.0 | RowFlags::DELETION.0,
        };
        RowFlags(own | if self.is_echo { RowFlags::ECHO.0 } else { 0 })
    }
}

/// Failures that have nothing to do with the documents. None occurs after `end_ms`.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    /// The probability that a request hits a random fault.
    pub(crate) request_percent: u64,
    /// The same for a step of the host.
    pub(crate) step_percent: u64,
    /// During this time, all requests and probes fail.
    pub(crate) outage_ms: Range<u64>,
    pub(crate) outage_health: Health,
    /// An attempt is cancelled within this time.
    pub(crate) cancels_within_ms: Option<u64>,
    pub(crate) end_ms: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) seed: u64,
    pub(crate) settings: Settings,
    pub(crate) traits: SourceTraits,
    /// In the order of the feed.
    pub(crate) docs: Vec<Doc>,
    /// The size of a document without its attachment.
    pub(crate) doc_bytes: u64,
    pub(crate) unsupported: Vec<Method>,
    /// Larger requests fail with status 413.
    pub(crate) max_items: usize,
    /// A response takes between this time and four times as long.
    pub(crate) latency_ms: u64,
    pub(crate) faults: Faults,
}

impl Scenario {
    pub(crate) fn generate(seed: u64) -> Self {
        let rng = &mut Rng::new(seed);
        let settings = generate_settings(rng);
        let docs = generate_docs(&settings, rng);
        let mut unsupported = vec![
            Method::ReadOneReplica,
            Method::ReadLatest,
            Method::MultipartAttachments,
            Method::InlineAttachments,
        ];
        unsupported.retain(|_| rng.next_bool(10));
        let outage_start = rng.next_below(5_000);
        let doc_bytes = rng.choose(&[100, 2_000, 90_000]);
        Self {
            seed,
            settings,
            traits: SourceTraits {
                is_couchdb: rng.next_bool(70),
                has_one_replica: rng.next_bool(50),
                reported_doc_bytes: rng.next_bool(70).then_some(doc_bytes),
                allows_multipart: rng.next_bool(70),
                streams_responses: true,
                streams_results: rng.next_bool(70),
                has_opaque_fetch: rng.next_bool(20),
            },
            docs,
            doc_bytes,
            unsupported,
            max_items: rng.choose(&[usize::MAX, usize::MAX, 100, 7]),
            latency_ms: rng.choose(&[1, 20, 150, 1_500]),
            faults: Faults {
                request_percent: rng.choose(&[0, 3, 20, 60]),
                step_percent: rng.choose(&[0, 0, 3, 15]),
                outage_ms: outage_start..outage_start + rng.choose(&[0, 0, 500, 8_000, 50_000]),
                outage_health: rng.choose(&[Health::Down, Health::Refusing]),
                cancels_within_ms: rng.next_bool(30).then(|| rng.choose(&[500, 10_000])),
                end_ms: 60_000,
            },
        }
    }

    pub(crate) fn without_faults(mut self) -> Self {
        self.faults.end_ms = 0;
        self.max_items = usize::MAX;
        self
    }

    pub(crate) fn without_defects(mut self) -> Self {
        for doc in &mut self.docs {
            doc.defect = None;
        }
        self
    }
}

fn generate_settings(rng: &mut Rng) -> Settings {
    let (is_source_local, is_target_local) =
        rng.choose(&[(false, true), (true, false), (false, false)]);
    let mut settings = Settings {
        is_source_local,
        is_target_local,
        is_live: rng.next_bool(40),
        files_last: rng.next_bool(50),
        ..Settings::default()
    };
    let limits = &mut settings.limits;
    limits.batch_size = rng.choose(&[None, None, None, Some(3), Some(250)]);
    limits.batches_limit = rng.choose(&[None, None, Some(2)]);
    limits.concurrency = rng.choose(&[None, None, Some(1), Some(6)]);
    limits.connections = rng.choose(&[6, 100]);
    limits.max_buffer_bytes = rng.choose(&[60_000, 900_000, 16 << 20, 16 << 20]);
    limits.is_main_thread = rng.next_bool(50);
    settings
}

fn generate_docs(settings: &Settings, rng: &mut Rng) -> Vec<Doc> {
    use Change::{Creation, Deletion, Edit, FileRemoval};
    let max_count = rng.choose(&[4, 60, 60, 400, 400, 400, 1_500, 12_000]);
    let count = rng.next_below(max_count);
    let edit_percent = rng.choose(&[0, 10, 60]);
    let file_percent = rng.choose(&[0, 0, 5, 60]);
    let present_percent = rng.choose(&[0, 0, 30, 97]);
    let has_echoes = settings.is_source_local && rng.next_bool(50);
    let backlog = if settings.is_live {
        count - count.min(30)
    } else {
        count
    };
    let mut saved_at_ms = 0;
    let mut docs = Vec::new();
    for index in 0..count {
        let is_edit = rng.next_bool(edit_percent);
        let change = if is_edit {
            rng.choose(&[Edit, FileRemoval, Deletion])
        } else {
            Creation
        };
        let has_file = matches!(change, Creation | Edit) && rng.next_bool(file_percent);
        let is_present = rng.next_bool(present_percent);
        if index >= backlog {
            saved_at_ms += rng.choose(&[0, 0, 50, 3_000]);
        }
        docs.push(Doc {
            change,
            file_bytes: if has_file {
                rng.choose(&[3_000, 100_000, 2_000_000])
            } else {
                0
            },
            is_present,
            // A restore may have taken a pulled revision from the target.
            is_echo: has_echoes && rng.next_bool(if is_present { 100 } else { 1 }),
            lags: rng.next_bool(1),
            defect: None,
            saved_at_ms,
        });
    }
    let defects = [
        Defect::Missing,
        Defect::FailsRequest(ErrorClass::Rejected),
        Defect::FailsRequest(ErrorClass::TooLarge),
        Defect::FailsRequest(ErrorClass::ServerError),
    ];
    for _ in 0..rng.next_below(3).min(count) {
        docs[rng.next_below(count) as usize].defect = Some(rng.choose(&defects));
    }
    docs
}
