//! The work for share groups that no request of a member starts.

use super::members::share_group;
use super::state_store::fresh_state_epoch;
use super::states::StateChanges;
use crate::coordinator::Coordinator;
use crate::runtime::GroupRuntime;
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::group_change::GroupHeader;
use highwater_metadata::image::Image;

impl Coordinator {
    /// Returns the share partitions of this broker's groups that their leaders should load now, by group.
    pub fn shares_to_load(&self) -> Vec<(String, Vec<TopicPartition>)> {
        let image = self.runtime.image();
        let of_group = |name: &String| {
            let (_, handle) = self.find(name).ok()??;
            let mut state = handle.lock();
            let assigned = share_group(&mut state).ok()?.assigned();
            let partitions = state.offsets.shares.to_load(&assigned, &image);
            (!partitions.is_empty()).then(|| (name.clone(), partitions))
        };
        share_group_names(&image).filter_map(of_group).collect()
    }
}

impl GroupRuntime {
    /// Starts a new topic at offset 0 in the groups that subscribe to it already. All its records are newer than the
    /// subscription, and `latest` would skip those that arrive before the first load.
    pub(crate) fn begin_created_topic(&self, id: TopicId) {
        let image = self.image();
        let Some(topic) = image.topic(id) else { return };
        for name in share_group_names(&image) {
            let Ok(partition) = &self.partition_of(name) else { continue };
            let Ok(Some(handle)) = partition.group(name) else { continue };
            let mut state = handle.lock();
            let is_subscribed = share_group(&mut state).is_ok_and(|group| group.subscribes_to(&topic.name));
            if !is_subscribed || state.offsets.shares.has_topic(id) {
                continue;
            }
            let (count, start) = (topic.partitions.len(), (Offset::ZERO, fresh_state_epoch(partition)));
            let mut changes = StateChanges::new();
            for number in (0..).take(count) {
                state.offsets.shares.reset(TopicPartition::new(id, number), count, start, &mut changes);
            }
            if let Err(error) = self.append_share_states(partition, &handle.group, &mut state, changes) {
                let (group, topic) = (&handle.group, &topic.name);
                logging::warn!(group, topic, %error, "cannot store a start; share.auto.offset.reset applies");
            }
        }
    }
}

fn share_group_names(image: &Image) -> impl Iterator<Item = &String> {
    let groups = image.groups.groups.iter();
    groups.filter(|(_, group)| matches!(group.header, GroupHeader::Share { .. })).map(|(name, _)| name)
}
