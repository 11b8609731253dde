//! The models of all clusters of a run.

use super::groups::Groups;
use super::images::Timelines;
use super::model::{Partition, Partitions};
use super::queues::Queues;
use super::transactions::Coordinators;
use crate::machine::host::Host;
use crate::machine::process::ProcessId;
use highwater_ids::{BrokerId, ClusterId, TopicPartition};
use std::cell::RefCell;
use std::collections::BTreeMap;

thread_local! {
    /// Never dropped, because a run may fail while it is borrowed.
    static WORLD: &'static RefCell<World> = Box::leak(Box::default());
}

#[derive(Default)]
pub(super) struct World {
    pub sites: BTreeMap<ClusterId, Site>,
    /// The cluster of each host's last image.
    pub hosts: BTreeMap<Host, ClusterId>,
    /// The replica to which each open log belongs. A canary's log belongs to none.
    pub logs: BTreeMap<(ProcessId, TopicPartition), (ClusterId, BrokerId)>,
}

/// The model of one cluster.
#[derive(Default)]
pub(super) struct Site {
    pub timelines: Timelines,
    pub partitions: Partitions,
    pub coordinators: Coordinators,
    pub groups: Groups,
    pub queues: Queues,
}

pub(super) fn with_world<T>(change: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with(|world| change(&mut world.borrow_mut()))
}

/// Lets `check` look at the cluster to which a host belongs.
pub(super) fn with_site(host: Host, check: impl FnOnce(&mut Site)) {
    with_world(|world| world.hosts.get(&host).and_then(|cluster| world.sites.get_mut(cluster)).map(check));
}

/// Lets `check` look at a partition, unless its checks were given up.
pub(super) fn with_partition(
    cluster: ClusterId,
    id: TopicPartition,
    check: impl FnOnce(&mut Partition) -> Result<(), String>,
) -> Result<(), String> {
    with_world(|world| {
        let partition = world.sites.get_mut(&cluster).and_then(|site| site.partitions.get_mut(&id));
        let partition = partition.ok_or("no image has had the partition")?;
        if partition.is_garbled { Ok(()) } else { check(partition) }
    })
}
