//! The commands that leave the writes where they are: create, pause, resume, grow, purge and delete.

use super::admin::Admin;
use super::ledger::Kind;
use super::operator::{Operator, PLAIN, named_offsets};
use crate::clients::reader::{EARLIEST, LATEST};
use crate::report;
use highwater_proto::admin::*;
use std::collections::BTreeSet;
use tonic::Code;

/// The state of a link after the operator has looked at it.
#[derive(PartialEq, Eq)]
pub enum Condition {
    Sound,
    MissedTombstones,
}

impl Operator {
    /// Creates a link, waits for its topics, and starts the mirror's clients.
    pub async fn create_link(&mut self) {
        let settings = self.name_next_link();
        let request = CreateMirrorRequest { name: self.link.clone(), settings, replace: false };
        loop {
            match self.mirror.create(&request).await {
                Ok(report) if !has_errors(&report) => break,
                Err(status) if status.code() == Code::AlreadyExists => break,
                _ => self.rest(100, 500).await,
            }
        }
        let topics = BTreeSet::from_iter(self.ledgers().iter().map(|ledger| ledger.topic));
        while self.status().await.topics.len() < topics.len() {
            self.rest(100, 500).await;
        }
        self.start_mirror_clients(&self.ledgers()).await;
    }

    pub async fn pause(&mut self) {
        let request = ChangeMirrorRequest { name: self.link.clone(), topics: Vec::new() };
        while self.mirror.pause(&request).await.is_err() {}
        self.is_paused = true;
        let link = self.status().await;
        let is_paused = link.paused && link.topics.iter().all(|topic| topic.state() == MirrorState::Paused);
        if !is_paused && !self.mirror.may_have_undone(&["resume"]) {
            self.fail("false claim", format_args!("the pause succeeded, but the link is {link:?}"));
        }
    }

    /// Looks at the link, and resumes it unless it is to stay paused. Fails the run if it has stopped without a cause.
    pub async fn tend(&mut self) -> Condition {
        let (link, mut condition) = (self.status().await, Condition::Sound);
        for topic in &link.topics {
            let mut ledgers = self.ledgers().into_iter().filter(|ledger| ledger.topic == topic.name);
            let is_overtaken = ledgers.clone().zip(&topic.partitions).any(|(ledger, partition)| {
                partition.problem.starts_with("the source deleted offsets")
                    && named_offsets(&partition.problem).is_some_and(|gap| gap.end <= ledger.purged_end.get())
            });
            let may_miss_tombstones = ledgers.any(|ledger| ledger.kind == Kind::Compacted { forgets_tombstones: true });
            if is_overtaken {
                report::excuse("link overtaken by a purge");
                let request = ChangeMirrorRequest { name: self.link.clone(), topics: vec![topic.name.clone()] };
                let _ = self.mirror.resume(&request).await;
            } else if may_miss_tombstones && topic.reason.contains("missed tombstones") {
                report::excuse("link that missed tombstones");
                condition = Condition::MissedTombstones;
            } else if self.has_unacked_tail(topic) {
                report::excuse("a new leader has a tail that nobody was promised");
                let (name, topics) = (self.link.clone(), vec![topic.name.clone()]);
                let request = ReverseMirrorRequest { name, topics, cut_tail: true, ..Default::default() };
                let _ = self.mirror.reverse(&request).await;
            } else if !topic.reason.is_empty() {
                self.fail("link stopped", &topic.reason);
            }
        }
        if link.paused && !self.is_paused {
            let request = ChangeMirrorRequest { name: self.link.clone(), topics: Vec::new() };
            let is_resumed = self.mirror.resume(&request).await.is_ok();
            if is_resumed && self.status().await.paused && !self.mirror.may_have_undone(&["pause"]) {
                self.fail("false claim", "the link is still paused after it was resumed");
            }
        }
        condition
    }

    /// Adds a partition at the source, and starts its clients.
    pub async fn grow(&mut self) {
        let Some(ledger) = self.writers.iter().map(|writer| writer.ledger.clone()).find(|it| !it.exists.get()) else {
            return;
        };
        ledger.exists.set(true);
        self.complete_partitions().await;
        let added = [ledger];
        self.start_source_clients(&added).await;
        self.start_mirror_clients(&added).await;
    }

    /// Gives the source all partitions that the ledgers have.
    pub async fn complete_partitions(&self) {
        let count = self.ledgers().iter().filter(|ledger| ledger.topic == PLAIN).count();
        let request = CreatePartitionsRequest { topic: PLAIN.into(), count: count as i32, validate_only: false };
        while self.source.topic(PLAIN).await.is_some_and(|topic| topic.partitions.len() < count) {
            let _ = self.source.create_partitions(&request).await;
        }
    }

    /// Deletes the older records of one partition at the source. That may overtake the link.
    pub async fn purge(&mut self) {
        let plain = Vec::from_iter(self.ledgers().into_iter().filter(|ledger| ledger.kind == Kind::Plain));
        let ledger = self.chance.choose(&plain);
        let end = (ledger.acked_end.get() - *self.chance.choose(&[0, 1, 5, 30])).max(0);
        ledger.purged_end.set(ledger.purged_end.get().max(end));
        let (name, partitions) = (PLAIN.into(), vec![ledger.partition]);
        let request = PurgeTopicRequest { name, partitions, before_offset: Some(end), forwarded: false };
        let _ = self.source.purge(&request).await;
    }

    /// Deletes the link with its copies, and creates another.
    pub async fn copy_again(&mut self) {
        self.mirror_clients.clear();
        let mut request = DeleteMirrorRequest { name: self.link.clone(), ..DeleteMirrorRequest::default() };
        if self.mirror.delete(&request).await.is_ok() {
            self.fail("unnamed loss", "the link was deleted with its mirror topics, without --delete-copies");
        }
        request.delete_copies = true;
        let only_copy = self.find_only_copy().await;
        if self.mirror.delete(&request).await.is_ok() {
            if let Some(records) = only_copy {
                self.fail("unnamed loss", records);
            }
        } else {
            request.accept_loss = true;
        }
        delete_link(&self.mirror, &request).await;
        self.ledgers().iter().for_each(|ledger| ledger.mirrored_end.set(0));
        self.create_link().await;
    }

    /// Names records that only a paused mirror still has. A running one deletes them by itself.
    async fn find_only_copy(&self) -> Option<String> {
        if !self.is_paused || self.mirror.is_in_doubt("resume") {
            return None;
        }
        let ledger = self.ledgers().into_iter().find(|it| it.purged_end.get() > 0 && it.mirrored_end.get() > 0)?;
        let source_start = self.cursor(&self.source, &ledger).await.reader.offset_at(EARLIEST).await;
        let copy = self.cursor(&self.mirror, &ledger).await.reader;
        let (end, start) = (copy.offset_at(LATEST).await.min(source_start), copy.offset_at(EARLIEST).await);
        (start < end)
            .then(|| format!("the deleted copy had offsets {start} to {} of {ledger}, unlike the source", end - 1))
    }
}

/// Repeats a deletion until the link is gone.
pub async fn delete_link(site: &Admin, request: &DeleteMirrorRequest) {
    while site.link(&request.name).await.is_some() {
        let is_left = site.delete(request).await.is_ok() && site.link(&request.name).await.is_some();
        if is_left && !site.may_have_undone(&["create", "reverse"]) {
            report::fail("false claim", format_args!("{} still exists after it was deleted", request.name));
        }
    }
}

pub fn has_errors(report: &MirrorReport) -> bool {
    report.findings.iter().any(|finding| finding.severity() == MirrorSeverity::Error)
}
