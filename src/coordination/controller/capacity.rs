//! Refuses changes that would not fit into the memory of a node. Every node holds the whole image, and each broker its
//! replicas. A change that adds nothing always passes, and so does a topic of the coordinators.

use super::error::ControllerError;
use highwater_budget::Share;
use highwater_ids::BrokerId;
use highwater_metadata::command::{Command, ConfigResource};
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_metadata::raft::contacts::MemoryLimits;
use highwater_text::amounts;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// The memory of an idle replica on its broker.
const REPLICA_BYTES: usize = 8 << 10;
/// Configs of topics and brokers may exceed the limit by this much, so that an operator can still lower a retention.
const CONFIGS_MARGIN_BYTES: usize = 1 << 20;
/// The same for users, ACLs and quotas.
const ACCESS_MARGIN_BYTES: usize = 512 << 10;

/// The changes that were admitted, and may not be in the image yet.
#[derive(Default)]
pub(crate) struct Capacity {
    admitted: Mutex<Vec<Weak<Growth>>>,
}

/// The memory that one command adds.
pub(crate) struct Growth {
    image_bytes: usize,
    margin_bytes: usize,
    replicas: BTreeMap<BrokerId, usize>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum NoRoom {
    #[error(
        "the change does not fit into the {} that node {node} has for {}; delete some of them, or give the node more memory",
        amounts::bytes(*.bytes_max),
        Share::Metadata.content()
    )]
    Image { node: BrokerId, bytes_max: usize },
    #[error(
        "broker {broker} has memory for {replicas_max} replicas, and would get more; use fewer partitions, delete topics, \
         add brokers, or give the broker more memory"
    )]
    Replicas { broker: BrokerId, replicas_max: usize },
}

impl Capacity {
    /// Reserves room for a command until the result is dropped.
    ///
    /// A member that has never told this controller its limits does not count.
    pub(crate) async fn admit(
        &self,
        quorum: &Quorum,
        command: &Command,
    ) -> Result<Option<Arc<Growth>>, ControllerError> {
        let image = quorum.image();
        let Some(growth) = Growth::of(&image, command) else { return Ok(None) };
        let reserved = self.reserve(growth, &image, quorum.image_bytes(), &quorum.memory_limits()).map_err(|refusal| {
            let share = if matches!(refusal, NoRoom::Image { .. }) { Share::Metadata } else { Share::Logs };
            highwater_budget::pool(share).refuse();
            ControllerError::Refused(refusal.to_string())
        });
        // An intent may have many commands, and Raft's heartbeats need this thread.
        tokio::task::yield_now().await;
        reserved.map(Some)
    }

    fn reserve(
        &self,
        growth: Growth,
        image: &Image,
        image_bytes: usize,
        limits: &[(BrokerId, MemoryLimits)],
    ) -> Result<Arc<Growth>, NoRoom> {
        let (growth, mut admitted) = (Arc::new(growth), self.admitted.lock());
        admitted.retain(|other| other.strong_count() > 0);
        let all = Vec::from_iter(admitted.iter().filter_map(Weak::upgrade).chain([growth.clone()]));
        let image_bytes = image_bytes + all.iter().map(|one| one.image_bytes).sum::<usize>();
        for &(node, limits) in limits {
            if growth.image_bytes > 0 && image_bytes > limits.metadata_bytes.saturating_add(growth.margin_bytes) {
                return Err(NoRoom::Image { node, bytes_max: limits.metadata_bytes });
            }
            let replicas =
                replicas_on(image, node) + all.iter().filter_map(|one| one.replicas.get(&node)).sum::<usize>();
            let replicas_max = limits.logs_bytes / REPLICA_BYTES;
            if growth.replicas.contains_key(&node) && replicas > replicas_max {
                return Err(NoRoom::Replicas { broker: node, replicas_max });
            }
        }
        admitted.push(Arc::downgrade(&growth));
        Ok(growth)
    }
}

impl Growth {
    /// Tries the command on a copy of the image. Returns `None` for a command that is never refused.
    fn of(image: &Image, command: &Command) -> Option<Growth> {
        let is_of_clients =
            |resource: &ConfigResource| matches!(resource, ConfigResource::Group(_) | ConfigResource::ClientMetrics(_));
        let margin_bytes = match command {
            Command::CreateTopics { topics } if topics.iter().any(|topic| is_internal(&topic.name)) => return None,
            Command::SetConfigs { changes } if changes.iter().any(|change| is_of_clients(&change.resource)) => 0,
            Command::SetConfigs { .. } => CONFIGS_MARGIN_BYTES,
            Command::ChangeAccess { .. } => ACCESS_MARGIN_BYTES,
            // A move enlarges the image only while it runs.
            Command::AlterReassignments { .. } => usize::MAX,
            Command::CreateTopics { .. }
            | Command::CreatePartitions { .. }
            | Command::CreateMirrorTopics { .. }
            | Command::GrowMirrorTopics { .. }
            | Command::Change(_) => 0,
            _ => return None,
        };
        let mut after = image.clone();
        after.apply(image.index, command);
        let added = |broker: BrokerId| replicas_on(&after, broker).saturating_sub(replicas_on(image, broker));
        Some(Growth {
            image_bytes: usize::try_from(after.bytes_since(image)).unwrap_or(0),
            margin_bytes,
            replicas: after
                .replicas_on
                .keys()
                .map(|broker| (*broker, added(*broker)))
                .filter(|(_, added)| *added > 0)
                .collect(),
        })
    }
}

fn replicas_on(image: &Image, broker: BrokerId) -> usize {
    image.replicas_on.get(&broker).map_or(0, |replicas| replicas.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{image_with, topic};
    use highwater_ids::TopicId;
    use highwater_metadata::command::{ConfigChange, NewTopic};
    use highwater_metadata::group_partition::OFFSETS_TOPIC;

    const SMALL: MemoryLimits = MemoryLimits { metadata_bytes: 100_000, logs_bytes: 10 * REPLICA_BYTES };
    const LARGE: MemoryLimits = MemoryLimits { metadata_bytes: 1 << 30, logs_bytes: 1 << 30 };

    fn create(name: &str, broker: i32, partitions: usize) -> Command {
        let (id, assignments) = (TopicId(uuid::Uuid::from_u128(9)), vec![vec![BrokerId(broker)]; partitions]);
        Command::CreateTopics {
            topics: vec![NewTopic { name: name.into(), id, assignments, configs: BTreeMap::new() }],
        }
    }

    #[test]
    fn the_smallest_node_and_changes_under_way_count() {
        let (mut image, capacity) = (image_with(&[1, 2]), Capacity::default());
        let old = topic(&mut image, "old", 1, &[&[2]]);
        let admit = |command: Command, image_bytes| {
            let limits = [(BrokerId(1), LARGE), (BrokerId(2), SMALL)];
            Growth::of(&image, &command)
                .map(|growth| capacity.reserve(growth, &image, image_bytes, &limits))
                .transpose()
        };
        let under_way = admit(create("a", 2, 9), 0).unwrap();
        assert_eq!(admit(create("b", 2, 1), 0).err(), Some(NoRoom::Replicas { broker: BrokerId(2), replicas_max: 10 }));
        assert!(admit(create("b", 1, 50), 0).is_ok());
        drop(under_way);
        assert!(admit(create("b", 2, 1), 0).is_ok());

        let full = SMALL.metadata_bytes;
        assert_eq!(admit(create("b", 1, 1), full).err(), Some(NoRoom::Image { node: BrokerId(2), bytes_max: full }));
        let retention = |value: Option<&str>| {
            let set = BTreeMap::from([("retention.ms".to_string(), value.map(String::from))]);
            Command::SetConfigs { changes: vec![ConfigChange { resource: ConfigResource::Topic("old".into()), set }] }
        };
        assert!(admit(retention(Some("1")), full).is_ok() && admit(retention(Some("1")), 100 * full).is_err());
        for always in [retention(None), create(OFFSETS_TOPIC, 2, 50), Command::DeleteTopics { topics: vec![old] }] {
            assert!(admit(always, 100 * full).is_ok());
        }
    }
}
