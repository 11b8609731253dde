//! Asks the brokers for the facts that the image lacks: the sizes of partitions, and the space on disks.

use super::peaks::Sizes;
use crate::replica_states::{FolderSpace, ReplicaStates};
use futures::future::join_all;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_platform::threads;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The working log folders of the brokers that answered.
pub(crate) type Disks = BTreeMap<BrokerId, Vec<FolderSpace>>;

#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub sizes: Sizes,
    pub disks: Disks,
    /// For people: the reason why facts are missing.
    pub gap: Option<String>,
}

impl Survey {
    /// Asks each leader for the sizes of its partitions, and each broker that takes replicas for its disks.
    pub(crate) async fn take(image: &Arc<Image>, replicas: &dyn ReplicaStates) -> Survey {
        let listed = image.clone();
        let led = off_thread(move || partitions_by_leader(&listed)).await.unwrap_or_default();
        let asked = led.into_iter().map(|(broker, ids)| async move { (broker, replicas.ask(broker, ids).await) });
        let takers = || image.brokers.iter().filter(|(_, broker)| broker.takes_replicas()).map(|(id, _)| *id);
        let (answers, disks) = tokio::join!(join_all(asked), ask_disks(takers().collect(), replicas));
        let silent_leader = answers.iter().find(|(_, answer)| answer.is_err()).map(|(broker, _)| *broker);
        let silent = takers().find(|broker| !disks.contains_key(broker)).or(silent_leader);
        let gap = silent.map(|broker| format!("broker {broker} did not report its replicas and disks"));
        let states = answers.into_iter().flat_map(|(_, answer)| answer.unwrap_or_default());
        let sizes = off_thread(move || states.map(|state| (state.partition, state.size_bytes)).collect::<Sizes>());
        Survey { sizes: sizes.await.unwrap_or_default(), disks, gap }
    }
}

fn partitions_by_leader(image: &Image) -> BTreeMap<BrokerId, Vec<TopicPartition>> {
    let mut led = BTreeMap::<BrokerId, Vec<TopicPartition>>::new();
    for topic in image.topics.values() {
        for (number, partition) in (0..).zip(topic.partitions.iter()) {
            if let Some(leader) = partition.leader {
                led.entry(leader).or_default().push(TopicPartition::new(topic.id, number));
            }
        }
    }
    led
}

pub(crate) async fn ask_disks(brokers: Vec<BrokerId>, replicas: &dyn ReplicaStates) -> Disks {
    let asked = brokers.into_iter().map(|broker| async move { Some((broker, replicas.folders(broker).await.ok()?)) });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Returns the bytes that may be copied to a broker, so that `free_percent` of each disk stays free. A broker with a
/// full folder gets nothing.
pub(crate) fn room_bytes(folders: &[FolderSpace], free_percent: u64) -> u64 {
    let room = |folder: &FolderSpace| folder.usable_bytes.saturating_sub(folder.total_bytes / 100 * free_percent);
    if folders.iter().any(|folder| folder.is_full) { 0 } else { folders.iter().map(room).sum() }
}

/// Runs work that grows with the cluster on another thread, because the controller's thread also runs Raft. Returns
/// `None` only while the node stops.
pub(crate) async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    threads::spawn_blocking(work).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_of_each_disk_stays_free() {
        let folder = |usable_bytes, is_full| FolderSpace { total_bytes: 1_000, usable_bytes, is_full };
        assert_eq!(room_bytes(&[folder(500, false), folder(50, false)], 10), 400);
        assert_eq!(room_bytes(&[folder(500, false), folder(0, true)], 10), 0);
    }
}
