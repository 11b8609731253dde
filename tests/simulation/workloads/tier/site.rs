//! One cluster with its bucket, and all that the workload knows of its tiered partitions.

use super::ledger::Ledger;
use crate::clients::client::Client;
use crate::cluster::Cluster;
use crate::plan::fault::Kind as FaultKind;
use crate::run::Run;
use bytes::Bytes;
use chaos_checker::history::table::Row;
use highwater_ids::TopicPartition;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;

pub const URL_CONFIG: &str = "highwater.tier.url";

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
    /// Whether a fault has filled the store, or will.
    pub was_full: Cell<bool>,
    pub is_stopping: Cell<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Compacted,
    Transactional,
    /// The operator deletes old records.
    Purged,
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
    pub ledger: RefCell<Ledger>,
    /// Whether the newest checkpoint may lead to an object that the operator has damaged.
    pub is_damaged: Cell<bool>,
    /// The last batches of one producer, with their records.
    pub last_batches: RefCell<Vec<(Bytes, Vec<Row>)>>,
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
        let (commits, synced, is_stopping) = Default::default();
        let was_full = Cell::new(run.plan.has_fault(FaultKind::BucketFull));
        Rc::new(Site { run, cluster, url, partitions, commits, synced, was_full, is_stopping })
    }

    pub fn client(&self, role: impl Display) -> Rc<Client> {
        Client::new(&self.cluster, format_args!("tier-{}-{role}", self.cluster.name))
    }

    /// Returns the claim of a sync that begins now.
    pub fn claim(&self) -> Claim {
        let bounds = self.partitions.iter().map(|partition| {
            let ledger = partition.ledger.borrow();
            (partition.id, (ledger.purged, ledger.acked_end))
        });
        Claim { bounds: bounds.collect(), commits: self.commits.borrow().clone() }
    }
}

impl Partition {
    /// Whether each replica knows a producer's last five batches. A purge deletes them. A topic that is tiered again
    /// reads its producers from its records, of which compaction has removed some.
    pub fn recognises_retries(&self) -> bool {
        self.kind != Kind::Purged && !(self.kind == Kind::Compacted && self.is_switched)
    }

    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.id.partition)
    }
}
