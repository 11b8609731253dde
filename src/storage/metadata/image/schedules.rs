//! Finds the schedule topics and their targets, and checks that a target can take a schedule's records.

use super::root::Image;
use super::topics::Topic;
use crate::command::ConfigResource;
use crate::group_partition::is_internal;
use highwater_config::schedule::{TARGET, target_in};
use std::sync::Arc;

/// The reason why a topic cannot be the target of a schedule topic.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    #[error("{TARGET} names the topic itself; name the topic that the consumers read")]
    Itself,
    #[error("the schedule's target '{0:.255}' does not exist; create it with {1} partitions, or change {TARGET}")]
    Missing(String, usize),
    #[error("the schedule's target '{0}' is an internal topic; change {TARGET}")]
    Internal(String),
    #[error("the schedule's target '{0}' is a schedule topic too; name the topic that the consumers read in {TARGET}")]
    Chained(String),
}

impl Image {
    /// Returns the name of the topic's target, if it is a schedule topic.
    pub fn schedule_target(&self, topic: &str) -> Option<&str> {
        target_in(self.configs.own(&ConfigResource::Topic(topic.to_string())))
    }

    /// Returns each schedule topic with the name of its target.
    pub fn schedules(&self) -> impl Iterator<Item = (&Arc<Topic>, &str)> {
        self.configs.overrides.iter().filter_map(|(resource, own)| {
            let ConfigResource::Topic(name) = resource else { return None };
            let target = target_in(|config| own.get(config))?;
            Some((self.topic_by_name(name)?, target))
        })
    }

    /// Returns the topic `target`, if it may get the records of `schedule`, which has this many partitions.
    pub fn check_target(&self, schedule: &str, partitions: usize, target: &str) -> Result<&Arc<Topic>, TargetError> {
        if target == schedule {
            Err(TargetError::Itself)
        } else if is_internal(target) {
            Err(TargetError::Internal(target.to_string()))
        } else if self.schedule_target(target).is_some() {
            Err(TargetError::Chained(target.to_string()))
        } else {
            self.topic_by_name(target).ok_or_else(|| TargetError::Missing(target.to_string(), partitions))
        }
    }
}
