//! Makes a former source the mirror, and checks that this deletes only the records that the command has named.

use super::ledger::{Kind, Ledger};
use super::operator::{Operator, named_offsets};
use super::routine::has_errors;
use crate::report;
use highwater_proto::admin::{MirrorReport, MirrorTopic, ReverseMirrorRequest};
use std::ops::Range;
use std::rc::Rc;

const TAIL: &str = "never got the last";
const HEAD: &str = "no longer has the first";

/// A partition of the former source, and the offset from which the two clusters have different records.
pub struct Parted {
    pub former: Rc<Ledger>,
    pub seal: i64,
}

impl Operator {
    /// Reverses without consent at first, and consents to each loss once the command has named it.
    pub async fn reverse(&mut self, parted: &[Parted]) {
        let settings = self.name_next_link();
        let mut request = ReverseMirrorRequest { name: self.link.clone(), settings, ..Default::default() };
        loop {
            let outcome = self.mirror.reverse(&request).await;
            // The first link of a cluster waits for all of its controllers, also for one that stays broken.
            if outcome.as_ref().is_err_and(|status| status.message().contains("may still lack mirror links"))
                && self.has_broken_node()
            {
                report::excuse("first link waits for a broken node");
                self.caught_up.made();
            }
            let Ok(report) = outcome else { continue };
            for one in parted {
                self.check_named(&report, one, request.cut_tail);
            }
            let is_named = |words| report.findings.iter().any(|finding| finding.problem.contains(words));
            if is_named(TAIL) && !request.cut_tail {
                self.save_tails(parted).await;
            }
            let is_complete = parted.iter().all(|one| report.topics.iter().any(|name| name == one.former.topic));
            if !has_errors(&report) && is_complete {
                return report::count("reversals checked", 1);
            }
            request.cut_tail |= is_named(TAIL);
            request.cut_head |= is_named(HEAD);
            self.rest(0, 300).await;
        }
    }

    /// Whether a partition has stopped at records that were never acknowledged. The leader of the reversal may lack them.
    pub fn has_unacked_tail(&self, topic: &MirrorTopic) -> bool {
        self.reversed.iter().filter(|one| one.former.topic == topic.name).any(|one| {
            let problem = topic.partitions.get(one.former.partition as usize).map_or("", |it| &it.problem);
            problem.contains("were never copied")
                && named_offsets(problem).is_some_and(|tail| tail.start >= one.seal.max(one.former.acked_end.get()))
        })
    }

    /// Whether the mirror's cluster may still have the plan's lasting fault.
    fn has_broken_node(&self) -> bool {
        self.run.plan.lasting.is_some() && Rc::ptr_eq(&self.mirror.cluster, &self.run.cluster)
    }

    /// Checks the losses of a report. A call with consent may have cut the tail already.
    fn check_named(&self, report: &MirrorReport, parted: &Parted, may_be_cut: bool) {
        let (Parted { former, seal }, lost) = (parted, parted.acked_tail());
        let tail = named(report, former, TAIL);
        let is_covered = tail.as_ref().is_some_and(|tail| tail.start <= lost.start && lost.end <= tail.end);
        let is_reversed = report.topics.iter().any(|name| name == former.topic);
        if is_reversed && !may_be_cut && !lost.is_empty() && !is_covered && !former.is_compacted() {
            self.fail("unnamed loss", format_args!("only the former source has {lost:?} of {former}: {report:?}"));
        }
        if tail.is_some_and(|tail| tail.start < *seal) {
            self.fail("false claim", format_args!("both clusters have {former} up to {seal}: {report:?}"));
        }
        let ledgers = self.ledgers();
        let current = ledgers.iter().find(|it| (it.topic, it.partition) == (former.topic, former.partition));
        let purged_end = current.map_or(0, |ledger| ledger.purged_end.get());
        if named(report, former, HEAD).is_some_and(|head| head.end > purged_end) && !former.is_compacted() {
            self.fail("lost", format_args!("purges of {former} reached only {purged_end}: {report:?}"));
        }
    }

    /// Reads the records that only the former source has. They must be there until the operator consents.
    async fn save_tails(&self, parted: &[Parted]) {
        // An open transaction would hold the reader back.
        for one in parted.iter().filter(|one| !one.acked_tail().is_empty() && one.former.kind != Kind::Transactional) {
            let mut cursor = self.cursor(&self.mirror, &one.former).await;
            cursor.reader.position = one.seal;
            report::count("records saved before a cut", cursor.read_to(one.acked_tail().end).await.len());
        }
    }
}

impl Parted {
    /// Returns the acknowledged offsets that the other cluster never got, without the purged ones.
    fn acked_tail(&self) -> Range<i64> {
        self.seal.max(self.former.purged_end.get())..self.former.acked_end.get()
    }
}

/// Returns the offsets of one partition that a finding with these words names.
fn named(report: &MirrorReport, ledger: &Ledger, words: &str) -> Option<Range<i64>> {
    let subject = format!("topic {}", ledger.topic);
    let finding = report.findings.iter().find(|it| it.subject == subject && it.problem.contains(words))?;
    let (before, _) = finding.problem.split_once(&format!(" of partition {}", ledger.partition))?;
    named_offsets(before.rsplit(" of partition ").next()?)
}
