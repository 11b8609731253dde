//! Moves the writes to the mirror by a promotion or a failover, and checks the claims of these commands.

use super::cursor::compare_tables;
use super::group::GROUP;
use super::ledger::{Kind, Ledger};
use super::operator::Operator;
use super::reversal::Parted;
use super::routine::{Condition, delete_link};
use crate::report;
use crate::run::Phase;
use highwater_proto::admin::{ChangeMirrorRequest, DeleteMirrorRequest, MirrorLink, MirrorState, PromoteMirrorRequest};
use std::rc::Rc;

impl Operator {
    /// Makes the mirror the source, and the former source its mirror.
    pub async fn switch_over(&mut self, tries_promotion: bool) {
        self.mirror_clients.clear();
        let is_promotion = tries_promotion && self.promote().await;
        if !is_promotion {
            self.fail_over().await;
        }
        report::count(if is_promotion { "promotions checked" } else { "failovers checked" }, 1);
        let (link, mut parted) = (self.status().await, Vec::new());
        for ledger in self.ledgers() {
            let seal = self.check_seal(&link, &ledger, is_promotion);
            if ledger.kind == Kind::Plain {
                self.check_group(&ledger, seal, is_promotion).await;
            }
            if ledger.is_compacted() && is_promotion {
                let (source, mirror) =
                    (self.cursor(&self.source, &ledger).await, self.cursor(&self.mirror, &ledger).await);
                // A late write may follow the seal on both sides, so the readers get ledgers of their own.
                compare_tables(source.detached(), mirror.detached(), seal, "the promotion succeeded").await;
            }
            parted.push(Parted { former: Rc::new(ledger.part_at(seal)), seal });
        }
        if self.chance.one_in(3) {
            self.verify(&Vec::from_iter(parted.iter().map(|parted| parted.former.clone()))).await;
        }

        let old_link = DeleteMirrorRequest { name: self.link.clone(), ..DeleteMirrorRequest::default() };
        std::mem::swap(&mut self.source, &mut self.mirror);
        self.complete_partitions().await;
        self.start_source_clients(&self.ledgers()).await;
        if self.chance.one_in(3) {
            delete_link(&self.source, &old_link).await;
        }
        if self.chance.one_in(4) {
            self.purge().await;
        }
        self.rest(0, 1_500).await;
        self.reverse(&parted).await;
        self.reversed = parted;
        self.start_mirror_clients(&self.ledgers()).await;
        delete_link(&self.source, &old_link).await;
    }

    /// Stops the source's clients, and promotes. Returns false if the operator gives up.
    async fn promote(&mut self) -> bool {
        self.source_clients.clear();
        self.is_paused = false;
        while self.tend().await == Condition::Sound {
            let timeout_ms = *self.chance.choose(&[1_000, 3_000, 10_000]);
            let request = PromoteMirrorRequest { name: self.link.clone(), timeout_ms, ..Default::default() };
            let Err(refusal) = self.mirror.promote(&request).await else { return true };
            // A purge here may have missed the present source, whose stopped group never gets past those records.
            let may_lag = |ledger: &Rc<Ledger>| {
                let end = ledger.purged_end.get();
                ledger.committed.get().unwrap_or(0) < end
                    || ledger.doubtful_commits.borrow().iter().any(|(_, offset)| *offset < end)
            };
            if refusal.message().contains("only the source has the oldest") && self.ledgers().iter().any(may_lag) {
                report::excuse("promotion refused for a group below a purge");
                break;
            }
            if self.run.phase() == Phase::Faults && self.chance.one_in(6) {
                break;
            }
        }
        false
    }

    /// Fails over while the source may still take writes, and then stops its clients.
    async fn fail_over(&mut self) {
        let request = ChangeMirrorRequest { name: self.link.clone(), topics: Vec::new() };
        while self.mirror.failover(&request).await.is_err() {}
        self.source_clients.clear();
        for writer in &self.writers {
            writer.restart();
            writer.ledger.doubt_unmirrored_commits();
        }
    }

    /// Returns the end of the mirrored records. A failover keeps all that readers saw, and a promotion all that
    /// producers were promised. The clients of the new source then read each record below that end.
    fn check_seal(&self, link: &MirrorLink, ledger: &Ledger, is_promotion: bool) -> i64 {
        let topic = link.topics.iter().find(|topic| topic.name == ledger.topic);
        let Some(topic) = topic.filter(|topic| topic.state() == MirrorState::Promoted) else {
            self.fail("false claim", format_args!("the takeover succeeded, but {} is {topic:?}", ledger.topic));
        };
        let seal = topic.partitions.get(ledger.partition as usize).and_then(|partition| partition.end).unwrap_or(0);
        let (acked, read) = (ledger.acked_end.get(), ledger.mirrored_end.get());
        if seal < read {
            self.fail("lost", format_args!("{ledger} was taken over at {seal}, but the mirror served it up to {read}"));
        }
        if is_promotion && seal < acked {
            self.fail("lost", format_args!("{ledger} was promoted at {seal}, but was acknowledged up to {acked}"));
        }
        seal
    }

    /// After a promotion the group goes on exactly where it was. After a failover it skips no record.
    async fn check_group(&self, ledger: &Ledger, seal: i64, is_promotion: bool) {
        let offset = self.mirror.group_offset(GROUP, ledger).await;
        let at_source = ledger.committed.get();
        let evidence = format!("the group is at {offset:?} in {ledger}, and was at {at_source:?} at the source");
        // The last write of an earlier link may have taken effect at the source only after its failover.
        let is_late_copy = async || offset > at_source && offset == self.source.group_offset(GROUP, ledger).await;
        if is_promotion && !ledger.may_be_last_commit(offset) {
            if !is_late_copy().await {
                self.fail("group offset lost", format_args!("the promotion succeeded, but {evidence}"));
            }
            report::excuse("late copy of a group's offset");
        }
        let name = &self.mirror.cluster.name;
        let is_late_commit = |offset| ledger.doubtful_commits.borrow().contains(&(name.clone(), offset));
        if let Some(offset) = offset.filter(|offset| *offset > seal) {
            if !is_late_commit(offset) {
                self.fail("offset beyond the end", format_args!("the mirrored records end at {seal}, but {evidence}"));
            }
            report::excuse("late commit on a mirror");
        }
        ledger.committed.set(offset);
    }
}
