//! Keeps a reassignment from leaving a partition only replicas that may not be whole.

use super::balance::survey::ask_disks;
use super::fitness::ClusterHandicaps;
use super::replica_states::ReplicaStates;
use highwater_ids::BrokerId;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{IntentError, ReassignmentWish};
use std::collections::BTreeSet;

/// Returns the brokers that are silent or have a failing disk, among those on which the wishes rely. A full disk keeps
/// its records, and dropping replicas is a way to make room.
pub(crate) async fn failing_brokers(
    image: &Image,
    handicaps: &ClusterHandicaps,
    replicas: &dyn ReplicaStates,
    wishes: &[ReassignmentWish],
) -> BTreeSet<BrokerId> {
    let mut relied_on = BTreeSet::from_iter(wishes.iter().flat_map(|wish| remaining(image, wish)).copied());
    relied_on.retain(|broker| image.is_alive(*broker));
    let disks = ask_disks(Vec::from_iter(relied_on.clone()), replicas).await;
    relied_on.retain(|broker| {
        disks.get(broker).is_none_or(|disks| handicaps.has_bad_disk(*broker) && !disks.iter().any(|disk| disk.is_full))
    });
    relied_on
}

pub(crate) fn check(image: &Image, failing: &BTreeSet<BrokerId>, wish: &ReassignmentWish) -> Result<(), IntentError> {
    let (Some(partition), remaining) = (image.partition(wish.partition), remaining(image, wish)) else { return Ok(()) };
    // A fenced broker's replica can rejoin the ISR without a write. A new one proves its disk by copying.
    let is_untested = |broker: &BrokerId| !image.is_alive(*broker) && partition.replicas.contains(broker);
    if remaining.is_empty() || !remaining.iter().all(|broker| failing.contains(broker) || is_untested(broker)) {
        return Ok(());
    }
    Err(IntentError::InvalidReplicaAssignment(
        "the partition would have all its replicas on failing disks, or on brokers that are silent or down; see \
         `highwater doctor`"
            .into(),
    ))
}

/// Returns the replicas after the wish, or none if it drops no copy. An added replica is a copy once it is in sync.
fn remaining<'a>(image: &'a Image, wish: &'a ReassignmentWish) -> &'a [BrokerId] {
    let Some(partition) = image.partition(wish.partition) else { return &[] };
    let target = wish.replicas.as_deref().unwrap_or(partition.original());
    if partition.original().iter().chain(&partition.isr).all(|broker| target.contains(broker)) { &[] } else { target }
}
