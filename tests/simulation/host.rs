//! Carries out the instructions of one attempt, each after a random delay. It asserts the rules that
//! concern the attempt itself: what follows an outage, the memory in use, and that it ends.

use std::collections::{BTreeMap, BTreeSet};

use pouchdb_fast_sync::attempt::Attempt;
use pouchdb_fast_sync::error::{ErrorClass, Failure};
use pouchdb_fast_sync::messages::{
    Cause, Event, Finding, Instruction, Listing, PageEnd, PassId, Position, Report, Response,
    StagedDocument,
};
use pouchdb_fast_sync::request::{Item, Method, Outcome, PageKind, PageRequest, Request};
use pouchdb_fast_sync::settings::Care;
use pouchdb_fast_sync::time::Timestamp;

use crate::replication::{Ending, Replication};
use crate::scenario::{Change, Doc};
use crate::server::{is_diff, is_read};

/// An attempt that takes more steps for each document does not end.
const MAX_EVENTS_PER_DOC: usize = 200;

/// The rows of the batches that may wait, of one more, and of a page.
const MAX_QUEUED_ROWS: usize = 4_000 + 2 * 1_000 + 4_250;

enum Work {
    Event(Event),
    Page(PageRequest),
    Request(PassId, Request),
    Cancellation,
}

/// The current batch of a pass. Its documents are places in the feed.
#[derive(Default)]
struct Batch {
    docs: Vec<usize>,
    /// The number of changes up to its end.
    end: usize,
    staged: Vec<Position>,
    /// What has ended its upload.
    upload_cause: Option<Cause>,
    /// The bytes that this pass has downloaded, and not written yet.
    held: BTreeMap<usize, u64>,
}

pub(crate) struct Host<'a, 'b> {
    replication: &'a mut Replication<'b>,
    attempt: Attempt,
    /// By their time, and then in the order in which they were added.
    agenda: BTreeMap<(u64, usize), Work>,
    work_count: usize,
    /// The place in the feed of the attempt's first row.
    since: usize,
    listed_end: usize,
    batches: [Batch; 2],
    /// For each finished batch of the first pass, the changes that a checkpoint may cover.
    positions: Vec<usize>,
    skipped: BTreeSet<usize>,
    is_confirmed: bool,
    has_outage: bool,
    ending: Option<Ending>,
}

impl<'a, 'b> Host<'a, 'b> {
    pub(crate) fn new(replication: &'a mut Replication<'b>, attempt: Attempt) -> Self {
        let since = replication.rules.checkpoint;
        Self {
            replication,
            attempt,
            agenda: BTreeMap::new(),
            work_count: 0,
            since,
            listed_end: since,
            batches: Default::default(),
            positions: vec![since],
            skipped: BTreeSet::new(),
            is_confirmed: false,
            has_outage: false,
            ending: None,
        }
    }

    pub(crate) fn run(mut self) -> Ending {
        let scenario = self.replication.scenario;
        self.later(Work::Event(Event::Confirmed));
        if let Some(limit) = scenario
            .faults
            .cancels_within_ms
            .filter(|_| self.has_faults())
        {
            let delay = self.replication.rng.next_below(limit);
            self.after(delay, Work::Cancellation);
        }
        for _ in 0..MAX_EVENTS_PER_DOC * (scenario.docs.len() + 10) {
            while let Some(instruction) = self.attempt.poll(self.now()) {
                self.execute(instruction);
            }
            if let Some(ending) = self.ending {
                return ending;
            }
            self.advance_clock();
        }
        panic!("the attempt does not end");
    }

    fn advance_clock(&mut self) {
        let timeout = self.attempt.poll_timeout().map(Timestamp::as_millis);
        let next = self.agenda.first_entry();
        let Some(next) = next.filter(|next| timeout.is_none_or(|time| next.key().0 < time)) else {
            self.replication.now_ms = timeout.expect("the attempt waits for nothing");
            return;
        };
        let ((time, _), work) = next.remove_entry();
        self.replication.now_ms = time;
        match work {
            Work::Event(event) => self.handle(event),
            Work::Page(page) => self.respond_with_page(page),
            Work::Request(pass, request) => self.respond(pass, &request),
            Work::Cancellation => self.ending = Some(Ending::Cancelled),
        }
    }

    fn execute(&mut self, instruction: Instruction) {
        let scenario = self.replication.scenario;
        match instruction {
            Instruction::ReadChanges { page } => self.request_page(page),
            Instruction::Describe { .. } => {
                self.later(Work::Event(Event::Described(scenario.traits)))
            }
            Instruction::Send { pass, request } => self.later(Work::Request(pass, request)),
            Instruction::Probe { side } => {
                let health = scenario.health(self.replication.now_ms);
                self.later(Work::Event(Event::Probed(side, health)));
            }
            Instruction::BeginBatch {
                pass,
                rows,
                echoes,
                last_row,
                ..
            } => {
                self.skipped.extend(self.docs_of(&echoes));
                self.begin_batch(pass, &rows, last_row);
            }
            Instruction::ReportDiff { pass, .. } | Instruction::Refresh { pass, .. } => {
                self.end_step(pass)
            }
            Instruction::LookUp {
                pass,
                mut positions,
            } => {
                let docs = &self.batches[pass as usize].docs;
                positions.retain(|&position| {
                    scenario.docs[docs[position]].change == Change::FileRemoval
                });
                self.handle(Event::Report(
                    pass,
                    Report::Found(Finding::DropsFiles, positions),
                ));
                self.later(Work::Event(Event::Report(pass, Report::Done)));
            }
            Instruction::Skip { pass, positions } => {
                assert_eq!(pass, PassId::First, "the second pass skips nothing");
                let batch = &mut self.batches[0];
                for position in positions {
                    self.skipped.insert(batch.docs[position]);
                    batch.held.remove(&batch.docs[position]);
                }
            }
            Instruction::Write {
                pass, positions, ..
            } => self.stage(pass, positions),
            Instruction::EndUpload { pass, cause } => self.end_upload(pass, cause),
            Instruction::FinishBatch {
                pass,
                unsettled,
                cause,
                ..
            } => self.finish_batch(pass, &unsettled, cause),
            Instruction::Checkpoint {
                pass, batch_count, ..
            } => {
                assert!(!self.has_outage, "a checkpoint follows an outage");
                let change_count = self.positions[batch_count as usize];
                self.replication.rules.advance_checkpoint(change_count);
                self.end_step(pass);
            }
            Instruction::SaveCheckpoint => {
                assert!(!self.has_outage, "a checkpoint follows an outage")
            }
            Instruction::Idle if self.listed_end == scenario.docs.len() => self.end(None),
            Instruction::AbandonSecondPass { cause } => self.end(Some(cause)),
            Instruction::End { cause } => self.end(cause),
            // A response is cut off at its `max_response_bytes` anyway.
            Instruction::CutOff { .. }
            | Instruction::Avoid { .. }
            | Instruction::BeginRound
            | Instruction::CheckSource
            | Instruction::Idle => {}
        }
    }

    // Requests

    fn request_page(&mut self, page: PageRequest) {
        let replication = &self.replication;
        let begun_end = self.batches[0].end.max(self.since);
        assert!(
            self.listed_end - begun_end <= MAX_QUEUED_ROWS,
            "too many rows are read ahead"
        );
        if page.kind != PageKind::LongPoll {
            return self.later(Work::Page(page));
        }
        // After the last change, a long poll stays open.
        if let Some(next) = replication.scenario.docs.get(self.listed_end) {
            let delay = next.saved_at_ms.saturating_sub(replication.now_ms);
            self.after(delay + 1, Work::Page(page));
        }
    }

    fn respond_with_page(&mut self, page: PageRequest) {
        let Replication {
            scenario,
            now_ms,
            ref mut rng,
            ..
        } = *self.replication;
        let saved_count = scenario
            .docs
            .partition_point(|doc| doc.saved_at_ms <= now_ms);
        let failure = scenario
            .draw_fault(now_ms, rng)
            .filter(|_| !scenario.settings.is_source_local);
        let mut count = page.limit.min(saved_count - self.listed_end);
        if failure.is_some() {
            count = rng.choose(&[0, count / 2]);
        }
        let docs = &scenario.docs[self.listed_end..][..count];
        self.listed_end += count;
        let pending = saved_count - self.listed_end;
        self.handle(Event::Listed(Listing {
            rows: docs.iter().map(|doc| (doc.flags(), 80)).collect(),
            scanned_count: count,
            pending: (!scenario.settings.is_source_local).then_some(pending),
            ..Listing::default()
        }));
        let end = PageEnd {
            row_count: count,
            is_last: pending == 0,
            was_streamed: true,
            traits: scenario.traits,
        };
        self.note_failure(failure);
        self.handle(Event::PageEnded(failure.map_or(Ok(end), Err)));
    }

    fn respond(&mut self, pass: PassId, request: &Request) {
        let batch = &self.batches[pass as usize];
        let method = request.method;
        let staged_doc = |&item| batch.docs[batch.staged[item as usize]];
        let places = match method {
            Method::Write => request.items.iter().map(staged_doc).collect(),
            _ => self.docs_of(&request.items),
        };
        let Replication {
            scenario,
            now_ms,
            ref mut rng,
            ref mut rules,
            ..
        } = *self.replication;
        let docs: Vec<Doc> = places.iter().map(|&place| rules.doc(place)).collect();
        let mut reply = scenario.reply(request, &docs, now_ms, rng);
        let fitting_count = request
            .max_response_bytes
            .map(|bytes| bytes.div_ceil(scenario.doc_bytes));
        let is_cut_off = scenario.uses_network(method)
            && fitting_count.is_some_and(|count| count < reply.outcomes.len() as u64);
        if let Some(count) = fitting_count.filter(|_| is_cut_off) {
            reply.outcomes.truncate(count as usize);
        }

        let mut bytes = 0;
        if method == Method::Write {
            // A write whose response is lost may have happened.
            let is_lost = reply
                .failure
                .is_some_and(|failure| failure.class == ErrorClass::Network);
            let is_valid = docs.iter().all(|doc| doc.defect.is_none());
            if reply.failure.is_none() || (is_lost && is_valid && rng.next_bool(50)) {
                rules.write(&places, &batch.docs, &self.skipped);
            }
        } else if !is_diff(method) {
            bytes = self.hold(pass, method, &places, &reply.outcomes);
        }
        self.note_failure(reply.failure);
        let failure = reply
            .failure
            .or(is_cut_off.then(|| ErrorClass::Network.into()));
        let outcomes = reply.outcomes.into_iter().enumerate().collect();
        for response in [
            Response::Progress { bytes },
            Response::Results { outcomes, bytes },
            Response::Ended { failure },
        ] {
            self.handle(Event::Response(request.id, response));
        }
    }

    /// Keeps what has been downloaded, and returns its size.
    fn hold(
        &mut self,
        pass: PassId,
        method: Method,
        places: &[usize],
        outcomes: &[Outcome],
    ) -> u64 {
        let scenario = self.replication.scenario;
        let held = &mut self.batches[pass as usize].held;
        let mut total_bytes = 0;
        for (&place, outcome) in places.iter().zip(outcomes) {
            let file_bytes = if is_read(method) {
                0
            } else {
                scenario.docs[place].file_bytes
            };
            if *outcome != Outcome::Missing {
                held.insert(place, scenario.doc_bytes + file_bytes);
                total_bytes += if is_read(method) {
                    scenario.doc_bytes
                } else {
                    file_bytes
                };
            }
        }
        // Beyond the buffer, there are the removals of one group, which wait for its other documents,
        // reads of documents whose size was unknown, the file that is being written, and the next one.
        let limits = scenario.settings.limits;
        let group_bytes = limits.batch_size.unwrap_or(100) as u64 * scenario.doc_bytes;
        let max_bytes =
            2 * limits.max_buffer_bytes + group_bytes + 10 * scenario.doc_bytes + 2 * 2_000_000;
        let held_bytes: u64 = held.values().sum();
        assert!(held_bytes <= max_bytes, "{held_bytes} bytes are held");
        total_bytes
    }

    fn note_failure(&mut self, failure: Option<Failure>) {
        if failure.is_some_and(|failure| failure.may_be_outage()) {
            self.has_outage = true;
            self.handle(Event::Outage);
        }
    }

    // Steps

    fn begin_batch(&mut self, pass: PassId, rows: &[Item], last_row: Option<Item>) {
        assert!(
            self.is_confirmed,
            "a batch has begun at an unconfirmed checkpoint"
        );
        let settings = self.replication.settings;
        if settings.start.care != Care::None && self.positions.len() == 1 {
            assert!(rows.len() <= settings.limits.batch_size.unwrap_or(100));
        }
        let docs = self.docs_of(rows);
        let batch = &mut self.batches[pass as usize];
        batch.docs = docs;
        batch.end = last_row.map_or(batch.end.max(self.since), |row| {
            self.since + row as usize + 1
        });
        self.end_step(pass);
    }

    fn stage(&mut self, pass: PassId, positions: Vec<Position>) {
        let scenario = self.replication.scenario;
        let batch = &mut self.batches[pass as usize];
        let to_staged = |&position: &Position| {
            let place = batch.docs[position];
            let file_bytes = scenario.docs[place].file_bytes;
            let bytes = scenario.doc_bytes + file_bytes;
            assert_eq!(
                batch.held.get(&place),
                Some(&bytes),
                "{place} is incomplete"
            );
            StagedDocument {
                position: Some(position),
                bytes,
                has_files: file_bytes > 0,
                ..StagedDocument::default()
            }
        };
        let documents = positions.iter().map(to_staged).collect();
        batch.staged = positions;
        self.later(Work::Event(Event::Report(pass, Report::Staged(documents))));
    }

    fn end_upload(&mut self, pass: PassId, cause: Option<Cause>) {
        let rules = &self.replication.rules;
        let batch = &mut self.batches[pass as usize];
        batch.upload_cause = cause.map(|cause| match cause {
            Cause::Document { item } => {
                let item = (batch.docs[batch.staged[item as usize]] - self.since) as Item;
                Cause::Document { item }
            }
            other => other,
        });
        let mut unwritten = std::mem::take(&mut batch.staged);
        for &position in &unwritten {
            batch.held.remove(&batch.docs[position]);
        }
        unwritten.retain(|&position| !rules.doc(batch.docs[position]).is_present);
        let report = cause.map_or(Report::Done, |_| Report::Failed(unwritten));
        self.later(Work::Event(Event::Report(pass, report)));
    }

    fn finish_batch(&mut self, pass: PassId, unsettled: &[Position], cause: Option<Cause>) {
        let batch = &self.batches[pass as usize];
        let is_about_document =
            matches!(batch.upload_cause.or(cause), Some(Cause::Document { .. }));
        let settled_count = unsettled.first().copied().unwrap_or(batch.docs.len());
        let position = match (cause, settled_count) {
            (None, _) => batch.end,
            (_, 0) => self.positions[self.positions.len() - 1],
            (_, count) => batch.docs[count - 1] + 1,
        };
        if pass == PassId::First {
            self.positions.push(position);
        }
        if is_about_document {
            self.handle(Event::Report(
                pass,
                Report::Found(Finding::AtFault, vec![0]),
            ));
        }
        self.end_step(pass);
    }

    fn end_step(&mut self, pass: PassId) {
        let percent = self.replication.scenario.faults.step_percent;
        let fails = self.has_faults() && self.replication.rng.next_bool(percent);
        let report = if fails {
            Report::Failed(Vec::new())
        } else {
            Report::Done
        };
        let delay = self.replication.rng.choose(&[0, 0, 5, 200]);
        self.after(delay, Work::Event(Event::Report(pass, report)));
    }

    fn end(&mut self, cause: Option<Cause>) {
        assert!(cause.is_some() || !self.has_outage, "an outage is ignored");
        let cause = cause.map(|cause| match cause {
            Cause::Step { pass } => self.batches[pass as usize].upload_cause.unwrap_or(cause),
            _ => cause,
        });
        self.ending.get_or_insert(match cause {
            None => Ending::Complete,
            Some(Cause::Document { item }) => Ending::Failed(Cause::Document {
                item: item + self.since as Item,
            }),
            Some(cause) => Ending::Failed(cause),
        });
    }

    // Helpers

    fn docs_of(&self, rows: &[Item]) -> Vec<usize> {
        rows.iter().map(|&row| self.since + row as usize).collect()
    }

    fn has_faults(&self) -> bool {
        self.replication.now_ms < self.replication.scenario.faults.end_ms
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.replication.now_ms)
    }

    fn handle(&mut self, event: Event) {
        self.is_confirmed |= matches!(event, Event::Confirmed);
        self.attempt.handle(event, self.now());
    }

    fn later(&mut self, work: Work) {
        let latency_ms = self.replication.scenario.latency_ms;
        let delay = latency_ms + self.replication.rng.next_below(3 * latency_ms + 1);
        self.after(delay, work);
    }

    fn after(&mut self, delay_ms: u64, work: Work) {
        self.work_count += 1;
        self.agenda
            .insert((self.replication.now_ms + delay_ms, self.work_count), work);
    }
}
