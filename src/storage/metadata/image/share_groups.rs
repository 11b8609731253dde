//! Looks up share groups for the leaders of the partitions that they read.

use super::groups::Group;
use super::root::Image;
use crate::group_change::{GroupHeader, GroupMember};
use highwater_config::share::{ShareDefaults, ShareSettings};
use highwater_ids::TopicPartition;

/// A share group as it is committed.
#[derive(Clone, Copy, Debug)]
pub struct ShareGroupView<'a> {
    /// State that was read in another tenure may have been reset since.
    pub tenure: u64,
    group: &'a Group,
}

impl ShareGroupView<'_> {
    pub fn has_member(&self, id: &str) -> bool {
        self.group.members.contains_key(id)
    }

    /// Returns the partitions of a member.
    pub fn assigned(&self, id: &str) -> impl Iterator<Item = TopicPartition> {
        let member = self.group.members.get(id).map(|member| &**member);
        let assigned = if let Some(GroupMember::Share(member)) = member { Some(&member.assigned) } else { None };
        let topics = assigned.into_iter().flatten();
        topics
            .flat_map(|(topic, partitions)| partitions.iter().map(|partition| TopicPartition::new(*topic, *partition)))
    }
}

impl Image {
    /// Returns `None` if no group has this name, or one of another type.
    pub fn share_group(&self, name: &str) -> Option<ShareGroupView<'_>> {
        let group = &**self.groups.groups.get(name)?;
        let GroupHeader::Share { tenure, .. } = group.header else { return None };
        Some(ShareGroupView { tenure, group })
    }

    /// Returns the configs in force of a share group, which need not exist.
    pub fn share_settings(&self, defaults: &ShareDefaults, group: &str) -> ShareSettings {
        defaults.settings(self.configs.own_of_group(group))
    }
}
