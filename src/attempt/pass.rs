//! A pass takes batches through their steps, one after the other: it writes in the order in which
//! they were added. Only their diffs and downloads run ahead.

use std::collections::VecDeque;

use super::batch::{Batch, RowState, Stage};
use super::order::NeedsLookup;
use super::upload::{Upload, UploadStep};
use crate::context::Context;
use crate::lane::{Delivery, Lane, Load, Verdict};
use crate::messages::{Cause, Finding, Instruction, PassId, Position, Report, RowFlags};
use crate::request::{Method, Traffic};
use crate::settings::{SourceTraits, Task};
use crate::time::Timestamp;
use crate::timeouts::CHECKPOINT_INTERVAL;

/// What the current batch waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Start,
    Diff,
    Downloads,
    /// Downloaded documents are about to be written.
    Arrangement,
    Write,
    Finish,
}

/// What a pass has to know about the rest of its attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Surroundings {
    /// The next batch may begin.
    pub(super) may_begin: bool,
    /// Rows of earlier batches wait for the second pass.
    pub(super) has_skipped_rows: bool,
    /// Not all of those are echoes.
    pub(super) has_skipped_files: bool,
}

#[derive(Debug)]
pub(super) struct Pass {
    id: PassId,
    /// The first one is the current batch.
    batches: VecDeque<Batch>,
    phase: Phase,
    diffs: Lane,
    downloads: Lane,
    upload: Option<Upload>,
    /// The steps that the host has not answered. A lookup may be part of a write.
    open_steps: u32,
    /// A step between two batches has failed.
    has_failed: bool,
    /// The current write passes skipped rows.
    is_passing: bool,
    /// A pull that has read ahead would send no request during slow writes, and miss an outage.
    check_source_at: Option<Timestamp>,
}

impl Pass {
    pub(super) fn new(id: PassId, context: &Context) -> Self {
        let is_background = id == PassId::Second;
        Self {
            id,
            batches: VecDeque::new(),
            phase: Phase::Start,
            diffs: Lane::new(Traffic::Diffs, is_background, context),
            downloads: Lane::new(Traffic::Downloads, is_background, context),
            upload: None,
            open_steps: 0,
            has_failed: false,
            is_passing: false,
            check_source_at: None,
        }
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.batches.push_back(batch);
    }

    /// Returns the batches that have not begun.
    pub(super) fn queued(&self) -> impl Iterator<Item = &Batch> {
        let begun_count = usize::from(self.is_in_batch());
        self.batches.iter().skip(begun_count)
    }

    pub(super) fn last(&self) -> Option<&Batch> {
        self.batches.back()
    }

    pub(super) fn is_in_batch(&self) -> bool {
        self.phase != Phase::Start
    }

    pub(super) fn is_between_batches(&self) -> bool {
        self.phase == Phase::Start && self.open_steps == 0
    }

    pub(super) fn is_idle(&self) -> bool {
        self.batches.is_empty() && self.open_steps == 0
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Returns the size of the first download, if that waits for a description of the source.
    pub(super) fn undescribed_count(&self) -> Option<usize> {
        let batch = self
            .batches
            .iter()
            .find(|batch| batch.stage == Stage::Compared)?;
        Some(batch.lacking_count)
    }

    pub(super) fn lanes(&self) -> impl Iterator<Item = &Lane> {
        let upload = self.upload.as_ref().map(|upload| &upload.lane);
        [Some(&self.diffs), Some(&self.downloads), upload]
            .into_iter()
            .flatten()
    }

    pub(super) fn lanes_mut(&mut self) -> impl Iterator<Item = &mut Lane> {
        let upload = self.upload.as_mut().map(|upload| &mut upload.lane);
        [Some(&mut self.diffs), Some(&mut self.downloads), upload]
            .into_iter()
            .flatten()
    }

    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.check_source_at
    }

    pub(super) fn start_step(&mut self, step: Instruction, context: &mut Context) {
        self.open_steps += 1;
        context.emit(step);
    }

    // Ahead of the current batch

    /// Moves batches into the lane for diffs, and from there into that for downloads. Returns `true`
    /// if one has moved.
    pub(super) fn prepare(&mut self, traits: Option<SourceTraits>, context: &mut Context) -> bool {
        let mut previous_stage = Stage::Downloading;
        for (index, batch) in self.batches.iter_mut().enumerate() {
            let stage = batch.stage;
            match stage {
                // Until an earlier row of the same document is written, its revisions would still be
                // reported as missing. And the second pass leaves most of the uplink to edits.
                Stage::Waiting => {
                    let waits_for_writes = index > 0
                        && batch
                            .rows
                            .iter()
                            .any(|row| row.row.flags.has(RowFlags::REPEAT));
                    let waits_for_diff =
                        self.id == PassId::Second && previous_stage < Stage::Compared;
                    if waits_for_writes || waits_for_diff {
                        return false;
                    }
                    start_diff(batch, &mut self.diffs, context);
                }
                Stage::Comparing if previous_stage >= Stage::Compared => {
                    if collect_diff(batch, &mut self.diffs, context.now) {
                        return true;
                    }
                }
                Stage::Compared if previous_stage == Stage::Downloading => {
                    start_downloads(batch, &mut self.downloads, traits, context);
                }
                _ => {}
            }
            if batch.stage != stage || batch.failure.is_some() {
                return batch.stage != stage;
            }
            previous_stage = stage;
        }
        false
    }

    /// Sends the next diff or download, and returns `true` if there was one.
    pub(super) fn send(&mut self, load: Load, context: &mut Context) -> bool {
        if self.phase == Phase::Finish && self.batches[0].failure.is_some() {
            return false;
        }
        for lane in [&mut self.diffs, &mut self.downloads] {
            if let Some(selection) = lane.select(load, context) {
                let request = lane.start(selection, context);
                context.emit(Instruction::Send {
                    pass: self.id,
                    request,
                });
                return true;
            }
        }
        false
    }

    // The current batch

    /// Returns the current batch if the host has finished it.
    pub(super) fn take_finished(&mut self) -> Option<Batch> {
        if self.phase != Phase::Finish || self.open_steps > 0 {
            return None;
        }
        self.phase = Phase::Start;
        self.check_source_at = None;
        self.batches.pop_front()
    }

    /// Takes the current batch one step further, and returns `true` if it could.
    pub(super) fn advance(
        &mut self,
        around: Surroundings,
        load: Load,
        context: &mut Context,
    ) -> bool {
        if self.check_source_at.is_some_and(|time| time <= context.now) {
            self.check_source_at = Some(context.now + CHECKPOINT_INTERVAL);
            if self.phase == Phase::Write {
                context.emit(Instruction::CheckSource);
            }
        }
        if self.phase == Phase::Write && self.open_steps == 1 {
            return self.advance_upload(load, context);
        }
        let Some(batch) = self.batches.front().filter(|_| self.open_steps == 0) else {
            return false;
        };
        match self.phase {
            Phase::Start if around.may_begin && !self.has_failed => self.begin(context),
            Phase::Diff if batch.stage >= Stage::Compared || batch.failure.is_some() => {
                self.report_diff(context);
            }
            Phase::Downloads => return self.collect_downloads(context),
            Phase::Arrangement => self.arrange(around, context),
            Phase::Write => {
                self.downloads.release();
                self.phase = Phase::Downloads;
            }
            _ => return false,
        }
        true
    }

    fn begin(&mut self, context: &mut Context) {
        let batch = &self.batches[0];
        let step = Instruction::BeginBatch {
            pass: self.id,
            rows: batch.rows.iter().map(|row| row.row.index).collect(),
            echoes: batch.echoes.iter().map(|row| row.index).collect(),
            last_row: batch.last_row,
            is_end: batch.is_end,
        };
        let settings = &context.settings;
        if settings.task == Task::Replicate && settings.is_target_local {
            self.check_source_at = Some(context.now + CHECKPOINT_INTERVAL);
        }
        self.phase = Phase::Diff;
        self.start_step(step, context);
    }

    fn report_diff(&mut self, context: &mut Context) {
        let batch = &self.batches[0];
        let cause = batch.failure.map(|failure| failure.cause);
        if batch.rows.is_empty() || !matches!(cause, None | Some(Cause::Document { .. })) {
            return self.finish(context);
        }
        let compared_count = batch.compared_count;
        self.phase = Phase::Downloads;
        self.start_step(
            Instruction::ReportDiff {
                pass: self.id,
                compared_count,
            },
            context,
        );
    }

    /// Takes the next documents from the lane, or finishes the batch if none can follow.
    fn collect_downloads(&mut self, context: &mut Context) -> bool {
        let Context { settings, now, .. } = *context;
        let batch = &mut self.batches[0];
        let limit = batch.limit();
        let lacking =
            batch.positions(&|position, state| state == RowState::Lacking && position < limit);
        if lacking.is_empty() || settings.task == Task::Compare {
            self.finish(context);
            return true;
        }
        let waits_for_all = settings.writes_whole_batches();
        let verdicts = match self.downloads.deliver(lacking.len(), waits_for_all, now) {
            None => return false,
            Some(Delivery::Items(verdicts)) => verdicts,
            Some(Delivery::Failure(item)) => {
                batch.fail(Cause::Request { item }, lacking[0]);
                return true;
            }
        };
        let mut downloaded = Vec::new();
        for (position, verdict) in lacking.into_iter().zip(verdicts) {
            match verdict {
                Verdict::Failed => batch.fail_document(position, position),
                Verdict::LargeFile => batch.record_finding(Finding::LargeFile, position),
                Verdict::Done | Verdict::Lacking => downloaded.push(position),
            }
        }
        batch.set_states(&downloaded, RowState::Downloaded);
        self.phase = Phase::Arrangement;
        if settings.is_source_local && !downloaded.is_empty() {
            let skips_files = settings.files_last && self.id == PassId::First;
            let step = Instruction::Refresh {
                pass: self.id,
                positions: downloaded,
                skips_files,
            };
            self.start_step(step, context);
        }
        true
    }

    fn arrange(&mut self, around: Surroundings, context: &mut Context) {
        let pass = self.id;
        let batch = &mut self.batches[0];
        let is_first = pass == PassId::First;
        let part = match batch.next_part(is_first && around.has_skipped_files) {
            Ok(part) => part,
            Err(NeedsLookup(positions)) => {
                return self.start_step(Instruction::LookUp { pass, positions }, context);
            }
        };
        announce_skips(batch, pass, context);
        self.phase = Phase::Write;
        if part.written.is_empty() {
            return;
        }
        batch.set_states(&part.written, RowState::Writing);
        self.is_passing = around.has_skipped_rows || batch.has_skipped();
        let step = Instruction::Write {
            pass,
            positions: part.written,
            later_count: part.later_count,
            covers_batch: is_first && part.later_count == 0 && !self.is_passing,
        };
        self.start_step(step, context);
    }

    fn advance_upload(&mut self, load: Load, context: &mut Context) -> bool {
        let pass = self.id;
        let batch = &mut self.batches[0];
        match self
            .upload
            .as_mut()
            .and_then(|upload| upload.poll(batch, load, context))
        {
            None => return false,
            Some(UploadStep::Send(request)) => context.emit(Instruction::Send { pass, request }),
            Some(UploadStep::LookUp(positions)) => {
                self.start_step(Instruction::LookUp { pass, positions }, context);
            }
            Some(UploadStep::End(cause)) => {
                self.upload = None;
                context.emit(Instruction::EndUpload { pass, cause });
            }
        }
        true
    }

    fn finish(&mut self, context: &mut Context) {
        let batch = &mut self.batches[0];
        let cause = batch.failure.map(|failure| failure.cause);
        let mut unsettled = Vec::new();
        if cause.is_some() {
            batch.unskip_behind_failure();
            unsettled = batch
                .positions(&|_, state| !matches!(state, RowState::Settled | RowState::Skipped(_)));
        }
        let awaits_query = batch.goes_alone && cause.is_none();
        self.phase = Phase::Finish;
        self.start_step(
            Instruction::FinishBatch {
                pass: self.id,
                unsettled,
                cause,
                awaits_query,
            },
            context,
        );
    }

    // The host's reports

    pub(super) fn handle(&mut self, report: Report, context: &mut Context) {
        if self.open_steps == 0 {
            return;
        }
        match report {
            Report::Done => self.end_step(None),
            Report::Failed(unwritten) => self.end_step(Some(&unwritten)),
            Report::Found(finding, positions) => self.record(finding, &positions, context),
            Report::Staged(documents) => {
                self.upload = Some(Upload::new(documents, self.id == PassId::Second, context));
            }
            Report::Unstaged => self.upload = None,
        }
    }

    /// `unwritten` is only set if the step has failed.
    fn end_step(&mut self, unwritten: Option<&[Position]>) {
        self.open_steps -= 1;
        if self.phase == Phase::Start {
            self.has_failed |= unwritten.is_some();
            return;
        }
        let batch = &mut self.batches[0];
        if let Some(unwritten) = unwritten {
            batch.set_states(unwritten, RowState::Failed);
            // An earlier error of this batch is more useful than one from announcing it.
            if self.phase != Phase::Finish || batch.failure.is_none() {
                batch.failure = None;
                batch.fail(Cause::Step { pass: self.id }, 0);
            }
            self.has_failed |= self.phase == Phase::Finish;
        }
        if self.open_steps == 0 {
            self.upload = None;
            batch.set_states(&batch.positions_in(RowState::Writing), RowState::Settled);
        }
    }

    fn record(&mut self, finding: Finding, positions: &[Position], context: &mut Context) {
        let Some(batch) = self.batches.front_mut() else {
            return;
        };
        for &position in positions {
            // A document may be denied only because it has arrived before another one.
            let is_early = self.is_passing || batch.rows[position].may_lack_parent;
            let may_skip = self.id == PassId::First && context.settings.task == Task::Replicate;
            if finding != Finding::Denied || (is_early && may_skip) {
                batch.record_finding(finding, position);
            }
        }
        if finding == Finding::Denied {
            announce_skips(batch, self.id, context);
        }
    }
}

fn announce_skips(batch: &Batch, pass: PassId, context: &mut Context) {
    let positions = batch.positions(&|_, state| matches!(state, RowState::Skipped(_)));
    if !positions.is_empty() {
        context.emit(Instruction::Skip { pass, positions });
    }
}

fn start_diff(batch: &mut Batch, lane: &mut Lane, context: &Context) {
    batch.stage = Stage::Comparing;
    if context.settings.task == Task::Fetch {
        batch.set_states(&batch.positions_in(RowState::Uncompared), RowState::Lacking);
        batch.compared_count = batch.rows.len();
        batch.lacking_count = batch.rows.len();
        return;
    }
    lane.start_section();
    for row in &batch.rows {
        lane.enqueue(
            row.row.index,
            batch.diff_method,
            row.row.diff_bytes.into(),
            context.now,
        );
    }
}

/// Returns `true` if the batch has got further.
fn collect_diff(batch: &mut Batch, lane: &mut Lane, now: Timestamp) -> bool {
    let remaining = batch.rows.len() - batch.compared_count;
    if remaining == 0 || batch.failure.is_some() {
        batch.stage = Stage::Compared;
        return true;
    }
    match lane.deliver(remaining, true, now) {
        None => return false,
        Some(Delivery::Failure(item)) => batch.fail(Cause::Request { item }, 0),
        Some(Delivery::Items(verdicts)) => {
            for verdict in verdicts {
                let position = batch.compared_count;
                batch.rows[position].state = match verdict {
                    Verdict::Failed => {
                        batch.fail_document(position, position);
                        break;
                    }
                    Verdict::Lacking => RowState::Lacking,
                    Verdict::Done | Verdict::LargeFile => RowState::Settled,
                };
                batch.compared_count += 1;
                batch.lacking_count += usize::from(verdict == Verdict::Lacking);
            }
        }
    }
    true
}

fn start_downloads(
    batch: &mut Batch,
    lane: &mut Lane,
    traits: Option<SourceTraits>,
    context: &Context,
) {
    let settings = &context.settings;
    if batch.lacking_count > 0 && batch.limit() > 0 && settings.task != Task::Compare {
        let Some(traits) = traits else {
            return;
        };
        let method = match (settings.is_source_local, traits.is_couchdb) {
            (true, _) => Method::LocalRead,
            (false, true) => Method::ReadOneReplica,
            (false, false) => Method::ReadLatest,
        };
        lane.set_traits(traits);
        for row in batch
            .rows
            .iter()
            .filter(|row| row.state == RowState::Lacking)
        {
            lane.enqueue(row.row.index, method, 0, context.now);
        }
    }
    batch.stage = Stage::Downloading;
}
