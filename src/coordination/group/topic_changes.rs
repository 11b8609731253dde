//! Follows topics that are created, deleted or given more partitions, because groups depend on them. It also tells
//! the publisher of changed groups.

use super::offsets_partition::OffsetsPartition;
use super::runtime::GroupRuntime;
use highwater_metadata::coordinator_memory::Claim;
use highwater_metadata::event::Event;
use highwater_metadata::update::Updates;
use std::sync::{Arc, Weak};
use tokio::sync::broadcast;

impl GroupRuntime {
    /// Follows changes of topics until the metadata stops.
    pub(crate) async fn follow_topics(weak: Weak<GroupRuntime>, mut updates: Updates) {
        loop {
            let update = updates.recv().await;
            let Some(runtime) = weak.upgrade() else { return };
            let partitions = runtime.partitions();
            match update {
                Ok(update) if !update.resync => {
                    let is_deletion = |event: &Event| matches!(event, Event::TopicDeleted { .. });
                    if update.events.iter().any(|indexed| is_deletion(&indexed.event)) {
                        runtime.delete_stale_offsets(&partitions);
                    }
                    for indexed in update.events.iter() {
                        if let Event::TopicCreated { topic, .. } = &indexed.event {
                            runtime.begin_created_topic(*topic);
                        }
                        if let Event::GroupChanged { group, .. } = &indexed.event
                            && let Ok(partition) = runtime.partition_of(group)
                        {
                            runtime.publish_later(&partition, group.clone());
                        }
                    }
                    let is_of_topics = |event: &Event| {
                        matches!(
                            event,
                            Event::TopicCreated { .. } | Event::TopicDeleted { .. } | Event::PartitionsAdded { .. }
                        )
                    };
                    if update.events.iter().any(|indexed| is_of_topics(&indexed.event)) {
                        runtime.notify_topics_changed(&partitions);
                    }
                }
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {
                    partitions.iter().for_each(|partition| runtime.publish_all_later(partition));
                    runtime.delete_stale_offsets(&partitions);
                    runtime.notify_topics_changed(&partitions);
                }
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    }

    /// Tells groups of the consumer protocol that topics were created, deleted or given more partitions.
    pub(crate) fn notify_topics_changed(&self, partitions: &[Arc<OffsetsPartition>]) {
        for partition in partitions {
            for handle in partition.groups().unwrap_or_default() {
                if handle.lock().machine.follows_topics() {
                    self.with_group(partition, &handle, |state, now| {
                        self.admit_partitions(&mut state.machine, Claim::Addition);
                        ((), state.machine.topics_changed(now))
                    });
                }
            }
        }
    }
}
