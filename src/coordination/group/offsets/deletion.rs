//! OffsetDelete (KIP-496): an operator deletes a group's offsets of topics that no member reads any more.

use super::records::{OffsetKey, OffsetRecord};
use super::requests::DeletedOffsets;
use crate::activity::GroupActivity;
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::machine::Machine;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Coordinator {
    /// Deletes offsets of topics that no member subscribes to. Partitions without an offset are no error. Resolves once
    /// the deletion is replicated.
    ///
    /// Errors: [`GroupError::GroupNotFound`]; [`GroupError::NonEmptyGroup`] if the members are not consumers, because
    /// then their topics are not known.
    pub async fn delete_offsets(
        &self,
        group: &str,
        wanted: &[(String, Vec<i32>)],
    ) -> Result<DeletedOffsets, GroupError> {
        let (partition, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        let (has_found_nothing, receiver, deleted) = {
            let mut state = handle.lock();
            if state.machine.is_share() {
                return Err(GroupError::OtherType("share"));
            }
            // Read the image under the lock, so that it is no older than the one from which the group last learned of
            // topics.
            let image = self.runtime.image();
            let activity = GroupActivity::of(group, &state, &image);
            match &activity {
                GroupActivity::Dead => return Err(GroupError::GroupNotFound),
                GroupActivity::Live { are_consumers: false, .. } => return Err(GroupError::NonEmptyGroup),
                GroupActivity::Standalone | GroupActivity::Empty { .. } | GroupActivity::Live { .. } => {}
            }
            let asked = wanted.iter().filter(|(_, partitions)| !partitions.is_empty()).map(|(topic, _)| &**topic);
            let read: BTreeSet<&str> = self.runtime.with_image(&mut state.machine, |machine| {
                asked.filter(|topic| reads(machine, &activity, topic)).collect()
            });
            let is_subscribed = |topic: &str| read.contains(topic);
            let outcome = |topic: &str| if is_subscribed(topic) { Err(GroupError::SubscribedToTopic) } else { Ok(()) };
            let deleted = wanted
                .iter()
                .map(|(topic, partitions)| {
                    (topic.clone(), partitions.iter().map(|partition| (*partition, outcome(topic))).collect())
                })
                .collect();
            let (name, names) = (Arc::<str>::from(group), &self.runtime.names);
            let known = &state.offsets;
            let mut allowed = wanted
                .iter()
                .filter(|(topic, _)| !is_subscribed(topic))
                .flat_map(|(topic, partitions)| partitions.iter().map(move |partition| (topic, *partition)));
            let tombstones: Vec<OffsetRecord> = allowed
                .clone()
                .filter(|(topic, partition)| {
                    known.is_pending(topic, *partition) || known.get(topic, *partition).is_some()
                })
                .map(|(topic, partition)| OffsetRecord {
                    key: OffsetKey { group: name.clone(), topic: names.share(topic), partition },
                    value: None,
                })
                .collect();
            let has_found_nothing = tombstones.is_empty() && allowed.next().is_some();
            (has_found_nothing, self.runtime.write_offsets(&partition, &handle, &mut state, tombstones)?, deleted)
        };
        self.runtime.wait_for_write(receiver).await?;
        // A deposed coordinator finds nothing to delete where only its successor has an offset.
        if has_found_nothing {
            self.runtime.confirm_leadership(&partition).await?;
        }
        Ok(deleted)
    }
}

/// Tells whether a member reads the topic, or may read it.
fn reads(machine: &Machine, activity: &GroupActivity, topic: &str) -> bool {
    let GroupActivity::Live { subscribed, .. } = activity else { return false };
    match (subscribed, machine) {
        (Some(topics), _) => topics.contains(topic),
        (None, Machine::Consumer(group)) => group.is_subscribed(topic),
        (None, _) => true,
    }
}
