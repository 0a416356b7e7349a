//! The target and its checkpoint, with the rules that every change to them must keep. A document is
//! identified by its place in the feed.

use std::collections::BTreeSet;

use crate::scenario::{Change, Doc, Scenario};

pub(crate) struct Rules<'a> {
    scenario: &'a Scenario,
    /// The documents that the target lacks.
    lacking: BTreeSet<usize>,
    /// The number of changes that the checkpoint covers.
    pub(crate) checkpoint: usize,
}

impl<'a> Rules<'a> {
    pub(crate) fn new(scenario: &'a Scenario) -> Self {
        let all = 0..scenario.docs.len();
        Self {
            scenario,
            lacking: all.filter(|&doc| !scenario.docs[doc].is_present).collect(),
            checkpoint: 0,
        }
    }

    pub(crate) fn doc(&self, doc: usize) -> Doc {
        Doc {
            is_present: !self.lacking.contains(&doc),
            ..self.scenario.docs[doc]
        }
    }

    fn group_size(&self) -> usize {
        self.scenario.settings.limits.batch_size.unwrap_or(100)
    }

    pub(crate) fn is_target_empty(&self) -> bool {
        self.lacking.len() == self.scenario.docs.len()
    }

    /// Rule 1, for one write. `batch` has its documents in the groups that PouchDB would write.
    pub(crate) fn write(&mut self, written: &[usize], batch: &[usize], skipped: &BTreeSet<usize>) {
        let docs = &self.scenario.docs;
        let mut new = written.to_vec();
        new.retain(|doc| self.lacking.remove(doc));
        let group_size = self.group_size();
        // Nothing can wait for an echo, because the host believes that the target has it.
        let is_awaited = |doc: &&usize| self.lacking.contains(doc) && !docs[**doc].is_echo;
        for doc in new.into_iter().filter(|&doc| !docs[doc].is_echo) {
            let group = batch.chunks(group_size).find(|group| group.contains(&doc));
            let group = group.expect("only the current batch is written");
            for earlier in self.lacking.range(..doc).filter(is_awaited) {
                // The second pass has groups of its own.
                let is_near = group.contains(earlier)
                    || (skipped.contains(&doc) && doc - earlier < group_size);
                let waits_for_group = docs[*earlier].is_removal() && is_near;
                let may_pass =
                    skipped.contains(earlier) && !skipped.contains(&doc) && !docs[doc].is_removal();
                assert!(waits_for_group || may_pass, "{doc} has passed {earlier}");
            }
            // The removal of a file only has to wait for what may be its copy.
            let is_deletion = docs[doc].change == Change::Deletion;
            for other in group
                .iter()
                .filter(is_awaited)
                .filter(|_| docs[doc].is_removal())
            {
                let is_needed =
                    docs[*other].file_bytes > 0 || (is_deletion && !docs[*other].is_removal());
                assert!(!is_needed, "the removal {doc} has arrived without {other}");
            }
        }
    }

    /// Rules 1 and 4: the checkpoint follows the writes, including those of the second pass.
    pub(crate) fn advance_checkpoint(&mut self, change_count: usize) {
        assert!(
            change_count >= self.checkpoint,
            "the checkpoint has gone back"
        );
        let passed = self.lacking.range(..change_count).next();
        assert_eq!(passed, None, "the checkpoint is at {change_count}");
        self.checkpoint = change_count;
    }

    pub(crate) fn assert_complete(&self) {
        assert_eq!(self.lacking.first(), None);
        assert_eq!(self.checkpoint, self.scenario.docs.len());
    }

    /// Rule 3: the document is at fault, and nothing before it is left that could arrive alone.
    pub(crate) fn assert_stopped_at(&self, doc: u32) {
        let (docs, doc) = (&self.scenario.docs, doc as usize);
        let group = &docs[doc.saturating_sub(self.group_size())..doc];
        let carries_bad_removal = group
            .iter()
            .any(|other| other.is_removal() && other.defect.is_some());
        assert!(
            docs[doc].defect.is_some() || carries_bad_removal,
            "{doc} is intact"
        );
        let first_bad = self
            .lacking
            .iter()
            .find(|&&other| docs[other].defect.is_some());
        for &earlier in self.lacking.range(..first_bad.unwrap_or(&doc)) {
            let may_wait = docs[earlier].is_removal() || docs[earlier].is_echo;
            assert!(may_wait, "{earlier} has not arrived before {doc}");
        }
    }
}
