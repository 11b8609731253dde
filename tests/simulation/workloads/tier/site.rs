//! One cluster with its bucket, and all that the workload knows of its tiered partitions.

use super::ledger::Ledger;
use crate::clients::client::Client;
use crate::cluster::Cluster;
use crate::run::{Needs, Progress, Run};
use bytes::Bytes;
use chaos_checker::history::table::Row;
use highwater_ids::TopicPartition;
use highwater_metadata::image::tiers::TieredPartition;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::{Rc, Weak};
use std::time::Duration;

pub const URL_CONFIG: &str = "highwater.tier.url";
/// As in `plain`, and the time for a wait of the producer, and for requests that the bucket has left without a response.
pub const PROGRESS_MAX: Duration = Duration::from_secs(45);

pub struct Site {
    pub run: Rc<Run>,
    pub cluster: Rc<Cluster>,
    pub url: String,
    /// The first partition is a plain one that is never switched. The groups commit their offsets for it.
    pub partitions: Vec<Rc<Partition>>,
    /// The last confirmed offset of each group.
    pub commits: RefCell<BTreeMap<String, i64>>,
    /// The claim of the last sync that succeeded.
    pub synced: RefCell<Claim>,
    /// The restored single topics, each with the groups that had read its source.
    pub copies: RefCell<Vec<(Partition, Vec<String>)>>,
    pub is_stopping: Cell<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Compacted,
    Transactional,
    /// The operator deletes old records.
    Purged,
    /// Retention deletes old records.
    Expiring,
    /// The operator damages objects, and repairs them.
    Repaired,
}

#[derive(Clone)]
pub struct Partition {
    pub topic: String,
    pub id: TopicPartition,
    pub kind: Kind,
    /// Whether the operator turns the topic's tiering off and on.
    pub is_switched: bool,
    /// Whether the operator has asked to turn it off, and whether such a request has got no response.
    pub was_disabled: Cell<bool>,
    pub has_interrupted_disable: Cell<bool>,
    pub ledger: RefCell<Ledger>,
    /// Whether the newest checkpoint may lead to an object that the operator has damaged.
    pub is_damaged: Cell<bool>,
    /// The last round of one producer.
    pub last_round: RefCell<Round>,
    /// While a producer repeats its last round, the operator leaves the records from this offset on alone.
    pub repeated_from: Cell<Option<i64>>,
    /// The signs of progress of the partition's clients.
    pub progress: RefCell<Vec<Weak<Progress>>>,
}

/// The batches that a producer has had in flight at once.
#[derive(Clone, Default)]
pub struct Round {
    /// No record of the round lies below this offset.
    pub from: i64,
    pub batches: Vec<(Bytes, Vec<Row>)>,
}

/// The facts that every checkpoint must have from a sync on.
#[derive(Clone, Default)]
pub struct Claim {
    /// The lowest log start and the lowest end of each partition.
    pub bounds: BTreeMap<TopicPartition, (i64, i64)>,
    pub commits: BTreeMap<String, i64>,
}

impl Site {
    pub fn new(run: &Rc<Run>, cluster: &Rc<Cluster>, partitions: Vec<Rc<Partition>>) -> Rc<Site> {
        let (run, cluster, url) = (run.clone(), cluster.clone(), cluster.shape.configs[URL_CONFIG].clone());
        let (commits, synced, copies, is_stopping) = Default::default();
        Rc::new(Site { run, cluster, url, partitions, commits, synced, copies, is_stopping })
    }

    pub fn client(&self, role: impl Display) -> Rc<Client> {
        Client::new(&self.cluster, format_args!("tier-{}-{role}", self.cluster.name))
    }

    /// Returns a sign of progress for a client of one partition.
    pub fn progress(&self, partition: &Partition, client: &Client, needs: Needs) -> Rc<Progress> {
        let progress = self.run.progress(format_args!("{} in {}", client.name, partition.name()), needs, PROGRESS_MAX);
        partition.progress.borrow_mut().push(Rc::downgrade(&progress));
        progress
    }

    /// Returns the claim of a sync that begins now.
    pub fn claim(&self) -> Claim {
        let bounds = self.partitions.iter().map(|partition| {
            let ledger = partition.ledger.borrow();
            (partition.id, (ledger.purged.max(ledger.told_start.0), ledger.acked_end))
        });
        Claim { bounds: bounds.collect(), commits: self.commits.borrow().clone() }
    }
}

impl Partition {
    pub fn new(topic: &str, id: TopicPartition, kind: Kind, is_switched: bool, ledger: Ledger) -> Partition {
        let (was_disabled, has_interrupted_disable, is_damaged, last_round, repeated_from, progress) =
            Default::default();
        Partition {
            topic: topic.to_string(),
            id,
            kind,
            is_switched,
            was_disabled,
            has_interrupted_disable,
            ledger: ledger.into(),
            is_damaged,
            last_round,
            repeated_from,
            progress,
        }
    }

    /// Whether each replica still knows the batches of a round. A producer is deleted with its records. A topic that is
    /// tiered again reads its producers from its records, of which compaction has removed some.
    pub fn recognises(&self, round: &Round) -> bool {
        let ledger = self.ledger.borrow();
        ledger.is_idempotent() && !ledger.may_start_at(round.from + 1) && !self.was_compacted_on_disks()
    }

    /// Returns the partition as a restore of this entry makes it.
    pub fn restored(&self, entry: &TieredPartition) -> Partition {
        let (old, offsets) = (self.ledger.borrow(), entry.start.0..entry.covered_end().0);
        let mut ledger = old.restored(offsets.clone());
        if self.was_compacted_on_disks() {
            // Records that were not uploaded yet have then removed older ones.
            let required = old.required(offsets.clone());
            let removed = old.rows.range(offsets).filter(|(offset, _)| required.binary_search(offset).is_err());
            ledger.given_up.extend(removed.map(|(offset, _)| *offset..offset + 1));
        }
        Partition { ledger: ledger.into(), ..self.clone() }
    }

    fn was_compacted_on_disks(&self) -> bool {
        self.kind == Kind::Compacted && self.was_disabled.get()
    }

    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.id.partition)
    }
}
