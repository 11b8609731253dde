//! The work for share groups that no request of a member starts.

use super::members::check_share_group;
use super::state_store::fresh_state_epoch;
use super::states::StateChanges;
use crate::coordinator::Coordinator;
use crate::machine::Machine;
use crate::offsets_partition::LedGroup;
use crate::runtime::GroupRuntime;
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::image::Image;
use std::collections::BTreeSet;

impl Coordinator {
    /// Returns the share partitions of this broker's groups that their leaders should load now, by group.
    pub fn shares_to_load(&self) -> Vec<(String, Vec<TopicPartition>)> {
        let image = self.runtime.image();
        let of_group = |(partition, handle): LedGroup| {
            let state = handle.lock();
            check_share_group(&state).ok()?;
            let states = &state.offsets.shares;
            // A leader would ask in vain for states that this node has no memory for.
            let fits = |topic: TopicId| {
                let count = image.topic(topic).map_or(0, |topic| topic.partitions.len());
                states.has_topic(topic)
                    || self.runtime.admit_share_states(&partition, &handle.group, states, count).is_ok()
            };
            let assigned =
                if let Machine::Share(group) = &state.machine { group.assigned(fits) } else { BTreeSet::new() };
            let partitions = states.to_load(&assigned, &image);
            (!partitions.is_empty()).then(|| (handle.group.clone(), partitions))
        };
        self.runtime.share_groups(&image).filter_map(of_group).collect()
    }
}

impl GroupRuntime {
    /// Starts a new topic at offset 0 in the groups that subscribe to it already. All its records are newer than the
    /// subscription, and `latest` would skip those that arrive before the first load. A restored topic also
    /// starts in the groups that had read it, so that its jobs are counted while their workers are stopped.
    pub(crate) fn begin_created_topic(&self, id: TopicId) {
        let image = self.image();
        let Some(topic) = image.topic(id) else { return };
        for (ref partition, handle) in self.share_groups(&image) {
            let mut state = handle.lock();
            let is_subscribed = matches!(&state.machine, Machine::Share(group) if group.subscribes_to(&topic.name));
            let is_reader =
                is_subscribed || (image.history.was_read_by(id, &handle.group) && check_share_group(&state).is_ok());
            if !is_reader || state.offsets.shares.has_topic(id) {
                continue;
            }
            let (count, start) = (topic.partitions.len(), (Offset::ZERO, fresh_state_epoch(partition)));
            let mut changes = StateChanges::new();
            for number in (0..).take(count) {
                state.offsets.shares.reset(TopicPartition::new(id, number), &image, start, &mut changes);
            }
            // One state is enough, because the other partitions then count as added later.
            if self.admit_share_states(partition, &handle.group, &state.offsets.shares, count).is_err() {
                changes.retain(|id, _| id.partition == 0);
            }
            if let Err(error) = self.append_admitted_states(partition, &handle.group, &mut state, changes) {
                let (group, topic) = (&handle.group, &topic.name);
                logging::warn!(group, topic, %error, "cannot store a start; share.auto.offset.reset applies");
            }
        }
    }

    /// Returns the share groups that this broker coordinates, and that the image has.
    fn share_groups(&self, image: &Image) -> impl Iterator<Item = LedGroup> {
        let all = self
            .partitions()
            .into_iter()
            .flat_map(|partition| partition.share_groups().into_iter().map(move |handle| (partition.clone(), handle)));
        all.filter(|(_, handle)| image.groups.groups.contains_key(&handle.group))
    }
}
