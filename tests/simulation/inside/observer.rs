//! Passes each change that a node shows to its checks.

use super::images::Timelines;
use super::model::{Partition, Partitions};
use super::transactions::Coordinators;
use super::{appends, content, images, replicas};
use crate::machine::host::Host;
use crate::machine::process::ProcessId;
use highwater_ids::{BrokerId, ClusterId, TopicPartition};
use highwater_log::partition::change::LogChange;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::raft::types::Vote;
use highwater_replica::view::ReplicaView;
use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;

thread_local! {
    /// Never dropped, because a run may fail while it is borrowed.
    static WORLD: &'static RefCell<World> = Box::leak(Box::default());
}

#[derive(Default)]
struct World {
    sites: BTreeMap<ClusterId, Site>,
    /// The cluster of each host's last image.
    hosts: BTreeMap<Host, ClusterId>,
    /// The replica to which each open log belongs. A canary's log belongs to none.
    logs: BTreeMap<(ProcessId, TopicPartition), (ClusterId, BrokerId)>,
}

/// The model of one cluster.
#[derive(Default)]
pub(super) struct Site {
    timelines: Timelines,
    pub partitions: Partitions,
    pub coordinators: Coordinators,
}

/// Checks a change in the running process.
pub fn observe(subject: &dyn Any, change: &dyn Any) {
    WORLD.with(|world| {
        let world = &mut *world.borrow_mut();
        if let Some(log) = subject.downcast_ref() {
            world.observe_log(log, change);
        } else if let (Some(image), Some(change)) = (subject.downcast_ref::<Image>(), change.downcast_ref()) {
            let Site { timelines, partitions, .. } = world.sites.entry(image.cluster_id).or_default();
            timelines.check(partitions, image, change);
            if image.cluster_id != ClusterId::default() {
                world.hosts.insert(ProcessId::current().host(), image.cluster_id);
            }
        } else if let Some(vote) = change.downcast_ref::<Vote>() {
            images::check_vote(vote);
        }
    });
}

/// Lets `check` look at the cluster to which a host belongs.
pub(super) fn with_site(host: Host, check: impl FnOnce(&mut Site)) {
    WORLD.with(|world| {
        let world = &mut *world.borrow_mut();
        world.hosts.get(&host).and_then(|cluster| world.sites.get_mut(cluster)).map(check)
    });
}

/// Lets `check` look at a partition, unless its checks were given up.
pub(super) fn with_partition(
    cluster: ClusterId,
    id: TopicPartition,
    check: impl FnOnce(&mut Partition) -> Result<(), String>,
) -> Result<(), String> {
    WORLD.with(|world| {
        let world = &mut *world.borrow_mut();
        let partition = world.sites.get_mut(&cluster).and_then(|site| site.partitions.get_mut(&id));
        let partition = partition.ok_or("no image has had the partition")?;
        if partition.is_garbled { Ok(()) } else { check(partition) }
    })
}

impl World {
    fn observe_log(&mut self, log: &PartitionLog, change: &dyn Any) {
        let (key, view) = ((ProcessId::current(), log.id()), change.downcast_ref::<ReplicaView>());
        self.logs.extend(view.filter(|view| view.is_new).map(|view| (key, (view.image.cluster_id, view.broker))));
        let Some(&(cluster, broker)) = self.logs.get(&key) else { return };
        let Site { partitions, coordinators, .. } = self.sites.entry(cluster).or_default();
        let Some(partition) = partitions.get_mut(&log.id()) else { return };
        if partition.is_garbled {
            coordinators.is_blind |= is_internal(&partition.topic);
            return;
        }
        match (view, change.downcast_ref()) {
            (Some(view), _) => {
                let committed = replicas::check(partition, log, view);
                committed.into_iter().for_each(|batch| coordinators.check(partitions, log.id(), batch, view));
            }
            (_, Some(LogChange::Appended(bytes))) => appends::check(partition, broker, log, bytes),
            (_, Some(LogChange::Rewritten)) => appends::rewrite(partition, broker, log),
            (_, Some(LogChange::Swapped)) => content::check_swap(partition, broker, log),
            _ => {}
        }
    }
}
