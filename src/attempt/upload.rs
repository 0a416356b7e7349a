//! Sends the documents of one write to the target, in as many requests as the link needs.
//!
//! They have passed the app's wrappers by then. Otherwise, a wrapper would encrypt a document again
//! each time that its request is repeated.

use super::batch::Batch;
use super::order::{Later, NeedsLookup};
use crate::context::Context;
use crate::lane::{Delivery, Lane, Load, Selection, Verdict};
use crate::messages::{Cause, Position, RowFlags, StagedDocument};
use crate::request::{Item, Method, Request, Traffic};
use crate::settings::Settings;

/// What an upload needs from the host next.
pub(super) enum UploadStep {
    Send(Request),
    LookUp(Vec<Position>),
    End(Option<Cause>),
}

#[derive(Debug)]
pub(super) struct Upload {
    pub(super) lane: Lane,
    documents: Vec<StagedDocument>,
    /// The removals that were taken out of their request, each with the document that it joins.
    carried: Vec<(Item, Item)>,
    sent_count: usize,
}

impl Upload {
    pub(super) fn new(
        documents: Vec<StagedDocument>,
        is_background: bool,
        context: &Context,
    ) -> Self {
        let mut lane = Lane::new(Traffic::Writes, is_background, context);
        let starts = section_starts(&documents, &context.settings);
        for (item, document) in (0..).zip(&documents) {
            if starts.contains(&(item as usize)) {
                lane.start_section();
            }
            lane.enqueue(item, Method::Write, document.bytes, context.now);
        }
        Self {
            lane,
            documents,
            carried: Vec::new(),
            sent_count: 0,
        }
    }

    pub(super) fn poll(
        &mut self,
        batch: &mut Batch,
        load: Load,
        context: &mut Context,
    ) -> Option<UploadStep> {
        while let Some(mut selection) = self.lane.select(load, context) {
            if let Err(NeedsLookup(positions)) = self.hold_back_removals(&mut selection, batch) {
                return Some(UploadStep::LookUp(positions));
            }
            if selection.ordinals().next().is_some() {
                let request = self.lane.start(selection, context);
                return Some(UploadStep::Send(self.with_carried(request)));
            }
        }
        while self.sent_count < self.documents.len() {
            let verdicts = match self.lane.deliver(usize::MAX, true, context.now)? {
                Delivery::Items(verdicts) => verdicts,
                Delivery::Failure(item) => {
                    return Some(UploadStep::End(Some(Cause::Request { item })));
                }
            };
            self.sent_count += verdicts.len();
            if verdicts.last() == Some(&Verdict::Failed) {
                let item = self.sent_count as Item - 1;
                return Some(UploadStep::End(Some(Cause::Document { item })));
            }
        }
        Some(UploadStep::End(None))
    }

    fn hold_back_removals(
        &mut self,
        selection: &mut Selection,
        batch: &mut Batch,
    ) -> Result<(), NeedsLookup> {
        let items: Vec<Item> = selection.ordinals().collect();
        let position_of = |item: Item| self.documents[item as usize].position;
        let rest = items[items.len() - 1] + 1..self.documents.len() as Item;
        let to_later = |item: Item| {
            Some(Later {
                position: position_of(item)?,
                may_have_files: self.documents[item as usize].has_files,
            })
        };
        let later: Vec<_> = rest.clone().filter_map(to_later).collect();
        let part: Vec<_> = items.iter().filter_map(|&item| position_of(item)).collect();
        let waiting = batch.find_waiting(&part, &later)?;
        let Some(&first) = waiting.first() else {
            return Ok(());
        };
        let is_other_of_group = |position| {
            batch.group_of(position) == batch.group_of(first)
                && !batch.has_flag(position, RowFlags::DELETION)
        };
        let Some(carrier) = rest
            .rev()
            .find(|&item| position_of(item).is_some_and(is_other_of_group))
        else {
            return Ok(());
        };
        for item in items {
            if position_of(item).is_some_and(|position| waiting.contains(&position)) {
                self.lane.carry(selection, item, carrier);
                self.carried.push((item, carrier));
            }
        }
        Ok(())
    }

    /// Appends the removals that join the request. The host restores the order of the items.
    fn with_carried(&self, mut request: Request) -> Request {
        for &(item, carrier) in &self.carried {
            if request.items.contains(&carrier) {
                request.items.push(item);
            }
        }
        request
    }
}

/// Returns the documents that must not share a request with earlier ones. With PouchDB, a design
/// document validates the documents from the next group on. So a section ends with its group, and
/// starts with the validator, to make it likely that they share a request.
fn section_starts(documents: &[StagedDocument], settings: &Settings) -> Vec<usize> {
    let mut starts = Vec::new();
    for (index, document) in documents.iter().enumerate() {
        if document.is_design && !settings.is_target_local && starts.last() <= Some(&index) {
            if document.has_validator {
                starts.push(index);
            }
            starts.push((index + 1).next_multiple_of(settings.group_size()));
        }
    }
    starts
}
