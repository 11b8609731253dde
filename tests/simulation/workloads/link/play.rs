//! Chooses the topics and the operator's commands, and makes the last checks.

use super::cursor::compare_tables;
use super::group::GROUP;
use super::ledger::{Kind, Ledger};
use super::operator::{CATCH_UP_MAX, Operator, PLAIN};
use super::routine::Condition;
use super::verify::Verdict;
use crate::clients::client::{Client, CoordinatorKind};
use crate::clients::reader::{EARLIEST, LATEST};
use crate::cluster::Cluster;
use crate::machine;
use crate::plan::shape::Configs;
use crate::run::{Phase, Run, within};
use std::rc::Rc;

const COMPACTED: &str = "link-compacted";
const TRANSACTIONAL: &str = "link-transactional";
const PARTITIONS_MAX: i32 = 3;

#[derive(Clone, Copy)]
enum Command {
    Pause,
    Verify,
    Grow,
    Purge,
    CopyAgain,
    Promote,
    FailOver,
}

/// Sets the configs that both clusters need.
pub fn configure(configs: &mut Configs) {
    configs.entry("log.cleaner.backoff.ms".into()).or_insert("500".into());
}

pub async fn play(run: Rc<Run>) {
    let (mut chance, client) = (machine::stream("link"), Client::new(&run.cluster, "link-creator"));
    let mut ledgers = Vec::from_iter((0..PARTITIONS_MAX).map(|partition| Ledger::new(PLAIN, partition, Kind::Plain)));
    client.create_topic(PLAIN, 1, &[]).await;
    if chance.one_in(2) {
        let forgets_tombstones = chance.one_in(2);
        let configs = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "1000"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("delete.retention.ms", if forgets_tombstones { "1000" } else { "86400000" }),
        ];
        client.create_topic(COMPACTED, 1, &configs).await;
        ledgers.push(Ledger::new(COMPACTED, 0, Kind::Compacted { forgets_tombstones }));
    }
    if chance.one_in(3) {
        client.create_topic(TRANSACTIONAL, 1, &[("highwater.durability", "sync")]).await;
        ledgers.push(Ledger::new(TRANSACTIONAL, 0, Kind::Transactional));
    }
    for cluster in run.clusters() {
        create_internal_topics(cluster).await;
    }
    let own = run.clone();
    run.spawn_client(0, async move { Operator::new(&own, ledgers).play().await }).await;
}

/// A cluster creates these topics at their first use, and needs three live brokers for that.
pub async fn create_internal_topics(cluster: &Rc<Cluster>) {
    let client = Client::new(cluster, format_args!("link-creator at {}", cluster.name));
    for kind in [CoordinatorKind::Group, CoordinatorKind::Transaction] {
        while let Err(failure) = client.find_coordinator(kind, GROUP).await {
            client.retry_after(failure, "FindCoordinator").await;
        }
    }
}

impl Operator {
    async fn play(mut self) {
        use Command::*;
        let all = [Pause, Verify, Verify, Grow, Purge, CopyAgain, Promote, Promote, Promote, FailOver, FailOver];
        let count = *self.chance.choose(&[1, 3, 5, all.len()]);
        let (commands, begins_early) = (self.chance.some(&all, count), !self.chance.one_in(4));
        self.start_source_clients(&self.ledgers()).await;
        if begins_early {
            self.create_link().await;
        }
        self.run.prepared().await;
        if !begins_early {
            self.create_link().await;
        }

        let mut goal = None;
        while !self.run.is_stopping() {
            self.rest(100, 1_500).await;
            let has_faults = self.run.phase() == Phase::Faults;
            self.is_paused &= has_faults && !self.chance.one_in(3);
            let condition = self.tend().await;
            if has_faults {
                let command = *self.chance.choose(&commands);
                // A promotion must refuse a copy that has missed tombstones, so the operator may try one first.
                let is_useless = condition == Condition::MissedTombstones && self.chance.one_in(2);
                self.perform(if is_useless { CopyAgain } else { command }).await;
                continue;
            }
            let acked_ends = || Vec::from_iter(self.ledgers().into_iter().map(|it| (it.acked_end.get(), it)));
            let (since, ends) = goal.get_or_insert_with(|| (machine::now(), acked_ends()));
            if ends.iter().all(|(end, ledger)| *end <= ledger.mirrored_end.get().max(ledger.purged_end.get())) {
                self.caught_up.last_made.set(*since);
                goal = None;
            }
        }
        self.finish().await;
    }

    async fn perform(&mut self, command: Command) {
        match command {
            Command::Pause => self.pause().await,
            Command::Verify => drop(self.verify(&self.ledgers()).await),
            Command::Grow => self.grow().await,
            Command::Purge => self.purge().await,
            Command::CopyAgain => self.copy_again().await,
            Command::Promote => self.switch_over(true).await,
            Command::FailOver => self.switch_over(false).await,
        }
    }

    /// Stops the clients, and demands that both clusters have the same records, log starts and group offsets.
    async fn finish(&mut self) {
        self.source_clients.clear();
        self.is_paused = false;
        within(CATCH_UP_MAX, "the mirror did not become equal to its source", async || {
            let verdict = match self.tend().await {
                Condition::Sound => self.verify(&self.ledgers()).await,
                Condition::MissedTombstones => Verdict::KeysDiffer,
            };
            if verdict == Verdict::KeysDiffer {
                self.copy_again().await;
            }
            if verdict == Verdict::NoDifference { self.compare_bounds().await } else { Err(format!("{verdict:?}")) }
        })
        .await;
        self.mirror_clients.clear();
        for ledger in self.ledgers() {
            let (mut source, mut mirror) =
                (self.cursor(&self.source, &ledger).await, self.cursor(&self.mirror, &ledger).await);
            let end = source.reader.offset_at(LATEST).await.max(ledger.acked_end.get());
            if ledger.is_compacted() {
                compare_tables(source, mirror, end, "verify found no difference").await;
            } else {
                source.read_to(end).await;
                mirror.read_to(end).await;
            }
        }
    }

    async fn compare_bounds(&self) -> Result<(), String> {
        for ledger in self.ledgers().iter().filter(|ledger| ledger.kind == Kind::Plain) {
            let theirs = self.cursor(&self.source, ledger).await.reader.offset_at(EARLIEST).await;
            let ours = self.cursor(&self.mirror, ledger).await.reader.offset_at(EARLIEST).await;
            let offset = self.mirror.group_offset(GROUP, ledger).await;
            if ours < theirs || !ledger.may_be_last_commit(offset) {
                let group = format!("the group is at {offset:?}, and at {:?} at the source", ledger.committed.get());
                return Err(format!("{ledger} starts at {ours}, and at {theirs} at the source; {group}"));
            }
        }
        Ok(())
    }
}
