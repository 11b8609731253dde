//! The fetchers of this node, by leader, durability and lane.

use super::fetcher::{Fetcher, FetcherKey};
use super::mailbox::{Mailbox, Order};
use crate::context::ReplicaContext;
use crate::partition::Partition;
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_metadata::levels::Feature;
use highwater_platform::threads::lanes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::task::JoinSet;

/// All fetchers of this node. Bound: one for each key that a partition followed here ever had.
pub(crate) struct Fetchers {
    node: Arc<ReplicaContext>,
    tasks: JoinSet<()>,
    mailboxes: BTreeMap<FetcherKey, Arc<Mailbox>>,
    /// The fetcher of each partition.
    assigned: BTreeMap<TopicPartition, FetcherKey>,
    /// Fetchers to wake once a batch of changes is complete.
    urgent: BTreeSet<FetcherKey>,
}

impl Fetchers {
    pub(crate) fn new(node: Arc<ReplicaContext>) -> Fetchers {
        Fetchers {
            node,
            tasks: JoinSet::new(),
            mailboxes: BTreeMap::new(),
            assigned: BTreeMap::new(),
            urgent: BTreeSet::new(),
        }
    }

    /// Makes `partition` follow `leader` in `epoch`. The fetcher acts on it at the next [`kick`](Fetchers::kick).
    pub(crate) fn follow(
        &mut self,
        partition: &Arc<Partition>,
        leader: BrokerId,
        epoch: LeaderEpoch,
        durability: Durability,
    ) {
        let has_many = self.node.image.load().allows(Feature::ManyFetchLanes);
        let lane_count = if has_many { lanes::count() } else { lanes::count().min(4) };
        let lane = (partition.id.spread() % usize::from(lane_count)) as u8;
        let key = FetcherKey { leader, is_synced: durability == Durability::Sync, lane };
        if self.assigned.get(&partition.id).is_some_and(|known| *known != key) {
            self.forget(partition.id);
        }
        self.assigned.insert(partition.id, key);
        let mailbox = self.mailboxes.entry(key).or_insert_with(|| {
            let mailbox = Arc::<Mailbox>::default();
            self.tasks.spawn(Fetcher::new(self.node.clone(), key, mailbox.clone()).run());
            mailbox
        });
        mailbox.put(Order::Follow(partition.clone(), epoch));
        self.urgent.insert(key);
    }

    pub(crate) fn forget(&mut self, id: TopicPartition) {
        if let Some(mailbox) = self.assigned.remove(&id).and_then(|key| self.mailboxes.get(&key)) {
            mailbox.put(Order::Forget(id));
        }
    }

    pub(crate) fn kick(&mut self) {
        for key in std::mem::take(&mut self.urgent) {
            if let Some(mailbox) = self.mailboxes.get(&key) {
                mailbox.kick();
            }
        }
    }

    /// Ends all fetchers, each between two steps.
    pub(crate) async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }
}
