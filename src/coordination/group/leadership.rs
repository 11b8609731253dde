//! Takes over the groups of an offsets partition when this broker becomes its leader, and releases them when it no
//! longer leads.
//!
//! ```text
//! became_leader ─→ load: offsets from the partition, members from the metadata image ─→ requests are served
//! resigned ─→ requests fail at once ─→ parked requests are refused
//! ```

use super::offsets::loaded::{LoadContext, LoadedOffsets};
use super::offsets::log::OffsetsLog;
use super::offsets_partition::OffsetsPartition;
use super::runtime::GroupRuntime;
use highwater_ids::{LeaderEpoch, TopicPartition};
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::image::Image;
use highwater_replica::partition::Partition;
use highwater_replica::registry::LeadershipListener;
use std::sync::Arc;
use std::time::Duration;

/// The pause before a partition that could not be loaded is tried again.
const LOAD_PAUSE: Duration = Duration::from_millis(200);

impl LeadershipListener for GroupRuntime {
    fn became_leader(&self, partition: &Arc<Partition>, topic: &str, epoch: LeaderEpoch) {
        if topic == OFFSETS_TOPIC {
            self.start_leading(partition.id, epoch, partition.clone());
        }
    }

    fn resigned(&self, partition: TopicPartition, topic: &str) {
        if topic == OFFSETS_TOPIC {
            self.stop_leading(partition);
        }
    }
}

impl GroupRuntime {
    fn start_leading(&self, id: TopicPartition, epoch: LeaderEpoch, log: Arc<dyn OffsetsLog>) {
        // This image is no older than the one that the former coordinator used. So the loaded offsets belong to the
        // topics that have their names in it, unless their stamps name other ones.
        let begun = self.image();
        let partition = Arc::new(OffsetsPartition::loading(id, epoch, log, self.memory.clone()));
        let former = self.partitions.write().insert(id.partition, partition.clone());
        let runtime = self.to_arc();
        self.spawn_after(former, async move { runtime.load(partition, begun).await });
    }

    async fn load(self: Arc<Self>, partition: Arc<OffsetsPartition>, begun: Arc<Image>) {
        let started = self.timers.now();
        let LoadedOffsets { groups: mut offsets, transactions, published, end, skipped_end, skipped_digest, .. } = loop {
            if partition.is_gone() {
                return self.stored_names.forget(partition.id.partition);
            }
            let context = LoadContext { image: begun.clone(), log: partition.id };
            match partition.log.clone().load(partition.epoch, self.names.clone(), context).await {
                Ok(offsets) => break offsets,
                Err(error) => {
                    logging::debug!(
                        partition = partition.id.partition,
                        %error,
                        "cannot load an offsets partition yet; trying again"
                    );
                    tokio::time::sleep(LOAD_PAUSE).await;
                }
            }
        };
        let id = |name: &str| begun.topic_ids.get(name).copied();
        offsets.values_mut().for_each(|offsets| offsets.set_topics(id));
        let adopted = self.adopt_saved(&partition, &mut offsets, end, &begun).await;
        if partition.is_gone() {
            return self.stored_names.forget(partition.id.partition);
        }
        // The image has this leader epoch, so Raft refuses late writes of older coordinators. The groups in it are
        // therefore final.
        let image = self.image();
        let Some(topic) = image.topic(partition.id.topic) else { return };
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let loading = self.partitions().into_iter().filter(|other| other.group("").is_err());
        let loading: Vec<i32> = loading.map(|other| other.id.partition).collect();
        let names = self.stored_names.take(partition.id.partition, begun.index, &loading, count, &image);
        let led_groups = names.iter().filter_map(|name| Some((name, image.groups.groups.get(name)?)));
        let with_progress = led_groups.clone().map(|(name, _)| (name, offsets.contains_key(name)));
        self.note_losses(&partition, with_progress, skipped_end.map(|_| skipped_digest), &image);
        *partition.published.lock() = published;
        let awaits_markers = partition.restore_transactions(transactions, end);
        self.note_takeover();
        let handles = partition.restore_groups(self.settings.rules, offsets, led_groups, &image, self.timers.now());
        if awaits_markers {
            self.tokio.spawn(partition.clone().read_markers(end));
        }
        let is_to_store =
            |group: &str| !image.groups.groups.contains_key(group) && self.may_store_standalone(&partition, group);
        for handle in handles.iter().filter(|handle| is_to_store(&handle.group) || !handle.lock().machine.is_dormant())
        {
            self.with_group(&partition, handle, |state, now| ((), state.machine.topics_changed(now)));
        }
        logging::info!(
            partition = partition.id.partition,
            epoch = partition.epoch.0,
            groups = handles.len(),
            milliseconds = self.timers.now() - started,
            "loaded an offsets partition"
        );
        if let Some(adopted) = adopted {
            self.tokio.spawn(self.clone().store_adopted(partition.clone(), adopted));
        }
        self.publish_all_later(&partition);
        self.delete_stale_offsets(&[partition]);
    }

    fn stop_leading(&self, id: TopicPartition) {
        let mut partitions = self.partitions.write();
        let former = if partitions.get(&id.partition).is_some_and(|partition| partition.id == id) {
            partitions.remove(&id.partition)
        } else {
            None
        };
        drop(partitions);
        self.spawn_after(former, async {});
    }

    /// Retires `former` at once and ends its groups in a task. The caller may hold the replica's locks, and groups'
    /// locks must not be taken under those.
    fn spawn_after(&self, former: Option<Arc<OffsetsPartition>>, then: impl Future<Output = ()> + Send + 'static) {
        if let Some(former) = &former {
            former.retire();
        }
        self.tokio.spawn(async move {
            if let Some(former) = former {
                former.end_groups();
            }
            then.await;
        });
    }
}

#[cfg(test)]
impl GroupRuntime {
    pub(crate) fn lead_for_tests(&self, id: TopicPartition, epoch: LeaderEpoch, log: Arc<dyn OffsetsLog>) {
        self.start_leading(id, epoch, log);
    }

    pub(crate) fn resign_for_tests(&self, id: TopicPartition) {
        self.stop_leading(id);
    }
}
