//! An attempt: one run over a feed, from a checkpoint until it is complete or has failed.
//!
//! It follows four rules.
//!
//! 1. Only reads run ahead. Writes follow the feed (`pass`, `order`), and checkpoints follow them.
//! 2. After an outage, the batches that have been made are finished without a checkpoint, and the
//!    attempt ends. The server may have been restored, which only the next attempt can find out.
//! 3. What keeps failing gets smaller: a request within its lane, and the batches of a
//!    [careful](Care) attempt.
//! 4. No checkpoint passes a skipped row until the second pass has made up for it.

mod batch;
mod batching;
mod checkpoints;
mod feed;
mod order;
mod pass;
mod push_window;
mod second_pass;
mod upload;

use self::batch::Batch;
use self::batching::Batcher;
use self::checkpoints::CheckpointTimer;
use self::feed::Feed;
use self::pass::{Pass, Surroundings};
use self::second_pass::SecondPass;
use crate::context::Context;
use crate::lane::{Lane, Load};
use crate::link::SharedLink;
use crate::messages::{Cause, Event, Instruction, PassId};
use crate::request::Side;
use crate::settings::{Care, Settings, SourceTraits, Task};
use crate::time::Timestamp;
use crate::timeouts::DOWNLOAD_HEAD_START;

/// How far the first pass may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Course {
    /// It may read, but the checkpoints have yet to confirm where it has started.
    Unconfirmed,
    Running,
    /// It waits until the second pass has made room.
    Waiting,
    /// After an outage, it finishes the batches that it has, and the repeats of a failed page.
    Draining,
    /// It has failed. The second pass may still transfer the files before that.
    Failed(Cause),
    Ended,
}

/// Decides everything about one attempt, without any I/O.
///
/// After each call of [`handle`](Self::handle), and at the time that
/// [`poll_timeout`](Self::poll_timeout) returns, call [`poll`](Self::poll) until it returns `None`.
/// The `now` arguments must come from one monotonic clock. To cancel an attempt, drop it.
#[derive(Debug)]
pub struct Attempt {
    context: Context,
    course: Course,
    feed: Feed,
    batcher: Batcher,
    first: Pass,
    second: SecondPass,
    checkpoints: CheckpointTimer,
    /// `None` until the host has described the source.
    traits: Option<SourceTraits>,
    is_describing: bool,
    care: Care,
    /// The batches of the first pass that the host has finished.
    finished_batches: u32,
    /// The batch for the end of the feed is among those.
    has_reached_end: bool,
    has_outage: bool,
    has_second_pass_failed: bool,
    /// The host has been told that nothing is left to do.
    is_idle: bool,
}

impl Attempt {
    /// Creates an attempt between the databases of two links. The seed randomizes retries.
    pub fn new(settings: Settings, source: SharedLink, target: SharedLink, seed: u64) -> Self {
        let context = Context::new(settings, [source, target], seed);
        Self {
            course: Course::Unconfirmed,
            feed: Feed::new(&context),
            batcher: Batcher::default(),
            first: Pass::new(PassId::First, &context),
            second: SecondPass::new(&context),
            checkpoints: CheckpointTimer::default(),
            traits: settings.is_source_local.then(SourceTraits::default),
            is_describing: false,
            care: settings.start.care,
            finished_batches: 0,
            has_reached_end: false,
            has_outage: false,
            has_second_pass_failed: false,
            is_idle: false,
            context,
        }
    }

    /// Processes what the host reports.
    pub fn handle(&mut self, event: Event, now: Timestamp) {
        let context = &mut self.context;
        context.now = now;
        match event {
            Event::Response(id, response) => {
                let mut lanes = self.first.lanes_mut().chain(self.second.pass.lanes_mut());
                if let Some(lane) = lanes.find(|lane| lane.has_request(id)) {
                    lane.handle(id, response, context);
                }
            }
            Event::Probed(side, health) => {
                for lane in self.first.lanes_mut().chain(self.second.pass.lanes_mut()) {
                    lane.handle_probe(side, health, context);
                }
                if side == Side::Source {
                    self.feed.handle_probe(health, context);
                }
            }
            Event::Confirmed if self.course == Course::Unconfirmed => self.course = Course::Running,
            Event::Listed(listing) => {
                self.feed.handle_listing(&listing);
                self.batcher.add(&listing);
            }
            Event::PageEnded(result) => self.feed.handle_end(result, context),
            Event::Described(traits) => self.traits = Some(traits),
            Event::Report(PassId::First, report) => self.first.handle(report, context),
            Event::Report(PassId::Second, report) => self.second.pass.handle(report, context),
            Event::Outage => {
                self.has_outage = true;
                self.checkpoints.cancel();
            }
            Event::Woken => self.feed.wake(),
            Event::Confirmed => {}
        }
    }

    /// Returns the next instruction. There is none after [`Instruction::End`].
    pub fn poll(&mut self, now: Timestamp) -> Option<Instruction> {
        self.context.now = now;
        if !self.lanes().any(Lane::is_receiving) {
            self.context
                .link(Side::Source)
                .borrow_mut()
                .bandwidth
                .on_idle();
        }
        while self.context.instructions.is_empty() && self.course != Course::Ended && self.advance()
        {
        }
        self.context.instructions.pop_front()
    }

    /// Returns when to poll again if no event occurs until then.
    pub fn poll_timeout(&self) -> Option<Timestamp> {
        let now = self.context.now;
        let own = [
            self.feed.deadline(),
            self.checkpoints.deadline(),
            self.first.deadline(),
            self.second.pass.deadline(),
        ];
        let mut earliest = None;
        for deadlines in self.lanes().map(|lane| lane.deadlines(now)).chain([own]) {
            for deadline in deadlines.into_iter().flatten() {
                if deadline > now && earliest.is_none_or(|earliest| deadline < earliest) {
                    earliest = Some(deadline);
                }
            }
        }
        earliest.filter(|_| self.course != Course::Ended)
    }

    fn lanes(&self) -> impl Iterator<Item = &Lane> {
        self.first.lanes().chain(self.second.pass.lanes())
    }

    /// Does the most urgent thing, and returns `true` if there was any.
    fn advance(&mut self) -> bool {
        let mut load = Load::default();
        self.first.lanes().for_each(|lane| lane.add_load(&mut load));
        self.checkpoints.poll(&mut self.context);
        // The second pass may fail in the middle of a batch of the first.
        let is_first_running =
            !matches!(self.course, Course::Failed(_)) || self.first.is_in_batch();
        (is_first_running && self.advance_first_pass(load))
            || (!self.has_second_pass_failed && self.advance_second_pass(load))
            || self.describe_source()
            || self.check_for_end()
    }

    fn surroundings(&self, may_begin: bool) -> Surroundings {
        Surroundings {
            may_begin,
            has_skipped_rows: !self.second.is_empty(),
            has_skipped_files: self.second.has_files(),
        }
    }

    fn describe_source(&mut self) -> bool {
        let count = self
            .first
            .undescribed_count()
            .or(self.second.pass.undescribed_count());
        let Some(doc_count) = count.filter(|_| self.traits.is_none() && !self.is_describing) else {
            return false;
        };
        self.is_describing = true;
        self.context.emit(Instruction::Describe { doc_count });
        true
    }

    // The first pass

    fn advance_first_pass(&mut self, load: Load) -> bool {
        if let Some(batch) = self.first.take_finished() {
            self.on_first_batch_finished(&batch);
            return true;
        }
        // What was skipped has been begun too, and the second pass needs the end of the feed.
        // PouchDB gets one batch further in each attempt, even if it can write no checkpoint.
        let stops = self.has_outage
            && self.second.is_empty()
            && self.finished_batches > 0
            && self.first.is_between_batches();
        if stops && self.course == Course::Running {
            self.course = Course::Draining;
        }
        let around = self.surroundings(matches!(self.course, Course::Running | Course::Draining));
        // The request for the next page goes first, or it would wait behind those for documents.
        self.read_ahead()
            || self.prepare_first_pass()
            || self.first.send(load, &mut self.context)
            || self.first.advance(around, load, &mut self.context)
    }

    fn prepare_first_pass(&mut self) -> bool {
        let delays_page = self.batcher.should_delay_page(&self.first, &self.feed);
        let has_moved = self.first.prepare(self.traits, &mut self.context);
        if has_moved && delays_page {
            self.feed
                .pause_until(self.context.now + DOWNLOAD_HEAD_START);
        }
        has_moved
    }

    /// Makes the next batch, or requests the rows for it. Returns `true` if it has done either.
    fn read_ahead(&mut self) -> bool {
        let settings = self.context.settings;
        let is_careful = self.care != Care::None;
        let is_draining = self.course == Course::Draining;
        if !self.batcher.has_room(&self.first, is_careful, &settings) {
            return false;
        }
        if (!is_draining || self.batcher.has_remainder(&settings) && self.feed.is_recovering())
            && let Some(batch) = self.batcher.take(&self.feed, is_careful, &self.context)
        {
            if settings.is_source_local {
                self.batcher.window.on_batch(&batch, self.context.now);
            }
            self.first.push(batch);
            self.is_idle = false;
            return true;
        }
        if (is_draining && !self.feed.is_recovering())
            || self.batcher.should_delay_page(&self.first, &self.feed)
        {
            return false;
        }
        let is_busy = !(self.has_reached_end && self.first.is_idle() && self.second.is_empty());
        let local_rows = self.batcher.local_page_rows(&settings);
        self.feed.read(local_rows, is_busy, &mut self.context);
        !self.context.instructions.is_empty()
    }

    fn on_first_batch_finished(&mut self, batch: &Batch) {
        let round_trip = self.context.link(Side::Target).borrow().round_trip;
        self.batcher
            .window
            .on_finished(batch, round_trip, self.context.now);
        let is_replication = self.context.settings.task == Task::Replicate;
        // If the host could not even finish the batch, it does not know how far that has got.
        if is_replication && !self.first.has_failed() {
            self.finished_batches += 1;
            self.second.add(batch);
        }
        if let Some(failure) = batch.failure {
            self.course = Course::Failed(failure.cause);
            // The files before a bad document would otherwise never arrive.
            self.has_second_pass_failed |= !(batch.has_bad_document && self.second.has_files());
        } else if batch.lacking_count > 0 && self.care == Care::UntilWritten {
            self.care = Care::None;
        }
        if is_replication && self.second.is_empty() && !self.first.has_failed() {
            let is_alone = self.has_reached_end || self.care != Care::None;
            let is_awaited = batch.is_end || (is_alone && !batch.rows.is_empty());
            let is_awaited = is_awaited && batch.failure.is_none();
            self.checkpoint(PassId::First, self.finished_batches, is_awaited);
        }
        if batch.is_end {
            self.has_reached_end = true;
            if self.care == Care::UntilWritten {
                self.care = Care::None;
            }
        }
        if self.second.is_full() && self.course == Course::Running {
            self.course = Course::Waiting;
        }
    }

    fn checkpoint(&mut self, pass: PassId, batch_count: u32, is_awaited: bool) {
        if self.has_outage {
            return;
        }
        if is_awaited {
            self.checkpoints.on_write(self.context.now);
        } else {
            self.checkpoints
                .schedule(self.has_reached_end, &self.context);
        }
        let step = Instruction::Checkpoint {
            pass,
            batch_count,
            is_awaited,
        };
        match pass {
            PassId::First => self.first.start_step(step, &mut self.context),
            PassId::Second => self.second.pass.start_step(step, &mut self.context),
        }
    }

    // The second pass

    fn advance_second_pass(&mut self, load: Load) -> bool {
        if let Some(batch) = self.second.pass.take_finished() {
            if let Some(failure) = batch.failure {
                self.on_second_pass_failed(failure.cause);
            }
            return true;
        }
        if self.second.pass.has_failed() && self.second.pass.is_between_batches() {
            self.on_second_pass_failed(Cause::Step {
                pass: PassId::Second,
            });
            return true;
        }
        if let Some(stop) = self.second.end_round() {
            self.on_round_ended(stop);
            return true;
        }
        let is_due = self.has_reached_end
            || matches!(self.course, Course::Waiting | Course::Failed(_))
            || (self.course == Course::Draining && self.first.is_idle());
        if is_due && self.second.start_round(self.finished_batches) {
            self.context.emit(Instruction::BeginRound);
        }
        let around = self.surroundings(true);
        self.second.fill(&self.context)
            || self.second.pass.prepare(self.traits, &mut self.context)
            || self.second.pass.send(load, &mut self.context)
            || self.second.pass.advance(around, load, &mut self.context)
    }

    fn on_round_ended(&mut self, stop: u32) {
        if self.has_outage {
            return self.on_second_pass_failed(Cause::Outage);
        }
        let is_complete = self.second.is_empty();
        let batch_count = if is_complete {
            self.finished_batches
        } else {
            stop
        };
        self.checkpoint(PassId::Second, batch_count, is_complete);
        if self.course == Course::Waiting && is_complete {
            self.course = Course::Running;
        }
    }

    fn on_second_pass_failed(&mut self, cause: Cause) {
        self.has_second_pass_failed = true;
        match self.course {
            Course::Failed(_) => {}
            Course::Running if self.context.settings.is_live => {
                self.context.emit(Instruction::AbandonSecondPass { cause });
            }
            _ => self.course = Course::Failed(cause),
        }
    }

    // The end

    /// Returns `true` if the attempt has ended, or has just become idle.
    fn check_for_end(&mut self) -> bool {
        let is_second_over = self.second.is_empty() && self.second.pass.is_idle();
        let is_drained = self.first.is_idle() && self.batcher.is_empty(&self.feed);
        let cause = match self.course {
            Course::Unconfirmed if self.feed.has_failed() => Some(Cause::Feed),
            Course::Unconfirmed | Course::Ended => return false,
            Course::Failed(cause) => {
                let is_second_over = is_second_over || self.has_second_pass_failed;
                if !is_second_over || !self.first.is_between_batches() {
                    return false;
                }
                Some(cause)
            }
            _ if self.first.has_failed() => Some(Cause::Step {
                pass: PassId::First,
            }),
            Course::Draining if self.feed.is_recovering() => return false,
            Course::Draining if self.first.is_idle() && self.feed.has_failed() => Some(Cause::Feed),
            Course::Draining if self.first.is_idle() && is_second_over => Some(Cause::Outage),
            _ if !is_drained => return false,
            _ if self.feed.has_failed() => Some(Cause::Feed),
            _ if !self.has_reached_end || !is_second_over => return false,
            _ if !self.context.settings.is_live => None,
            _ => {
                let was_idle = std::mem::replace(&mut self.is_idle, true);
                if !was_idle {
                    self.context.emit(Instruction::Idle);
                }
                return !was_idle;
            }
        };
        self.course = Course::Ended;
        self.context.emit(Instruction::End { cause });
        true
    }
}
