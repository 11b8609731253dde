//! The requests that members send, and the answers to them.

use crate::assignor::Assignor;
use crate::error::GroupError;
use crate::limits::{Limits, refuses};
use highwater_metadata::group_change::TopicPartitions;
use highwater_security::acl::permissions::Permissions;
use highwater_telemetry::limits;
use std::sync::Arc;

/// The epoch of a member that joins, or joins again without partitions.
pub(crate) const JOIN: i32 = 0;
/// The epoch with which a member leaves.
pub(crate) const LEAVE: i32 = -1;
/// The epoch with which a static member leaves to come back.
pub(crate) const LEAVE_STATIC: i32 = -2;

/// A ConsumerGroupHeartbeat request. A field that is `None` has not changed since the last request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heartbeat {
    pub group: String,
    pub member: String,
    /// The member's epoch, or one of [`JOIN`], [`LEAVE`] and [`LEAVE_STATIC`].
    pub epoch: i32,
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Vec<String>>,
    /// The pattern of the member's topics; empty if it no longer has one.
    pub regex: Option<String>,
    pub assignor: Option<String>,
    /// The partitions that the member owns.
    pub owned: Option<TopicPartitions>,
    pub client_id: String,
    pub client_host: String,
    /// The sender's permissions; `None` if it may see all topics.
    pub permissions: Option<Arc<Permissions>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatAnswer {
    pub member: String,
    pub epoch: i32,
    /// After how many milliseconds the next heartbeat is due.
    pub interval_ms: i32,
    /// All partitions that the member may own; `None` if they are those of the last answer.
    pub assignment: Option<TopicPartitions>,
}

impl Heartbeat {
    /// Checks the fields that can be checked without the group.
    pub(crate) fn check(&self, max: &Limits) -> Result<(), GroupError> {
        let refuse = |why: &'static str| Err(GroupError::InvalidRequest(why));
        let is_empty = |text: &Option<String>| text.as_ref().is_some_and(String::is_empty);
        if is_empty(&self.instance) {
            return refuse("InstanceId can't be empty.");
        }
        if is_empty(&self.rack) {
            return refuse("RackId can't be empty.");
        }
        if self.member.is_empty() {
            return refuse("MemberId can't be empty.");
        }
        if refuses(&limits::GROUP_NAME_BYTES, &self.group, "a member id", self.member.len(), max.name_bytes) {
            return refuse("MemberId is too long.");
        }
        match self.epoch {
            JOIN if self.rebalance_timeout_ms.is_none() => {
                return refuse("RebalanceTimeoutMs must be provided in first request.");
            }
            JOIN if self.owned.as_ref().is_none_or(|owned| !owned.is_empty()) => {
                return refuse("TopicPartitions must be empty when (re-)joining.");
            }
            JOIN if self.topics.is_none() && self.regex.is_none() => {
                return refuse(
                    "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
                );
            }
            LEAVE_STATIC if self.instance.is_none() => return refuse("InstanceId can't be null."),
            epoch if epoch < LEAVE_STATIC => return refuse("MemberEpoch is invalid."),
            _ => {}
        }
        if self.assignor.as_ref().is_some_and(|name| Assignor::named(name).is_none()) {
            return Err(GroupError::UnsupportedAssignor);
        }
        let is_refused = refuses(
            &limits::GROUP_MEMBER_BYTES,
            &self.group,
            "a member's subscription",
            self.bytes(),
            max.member_bytes,
        );
        if is_refused { Err(GroupError::MemberTooLarge) } else { Ok(()) }
    }

    /// Estimates how many bytes the group must keep of this heartbeat.
    pub(crate) fn bytes(&self) -> usize {
        let texts = [&self.instance, &self.rack, &self.regex].into_iter().flatten().chain(self.topics.iter().flatten());
        let texts = texts.chain([&self.member, &self.client_id, &self.client_host]);
        texts.map(|text| text.len() + 8).sum()
    }

    /// Tells whether the member sent all its fields, as it does after an error. The answer then holds the whole
    /// assignment.
    pub(crate) fn is_full(&self) -> bool {
        let has_subscription = self.topics.is_some() || self.regex.is_some();
        self.epoch == JOIN || self.rebalance_timeout_ms.is_some() && has_subscription && self.owned.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::TopicId;
    use uuid::Uuid;

    fn join() -> Heartbeat {
        Heartbeat {
            group: "g".into(),
            member: "m".into(),
            rebalance_timeout_ms: Some(1),
            topics: Some(vec![]),
            owned: Some(TopicPartitions::new()),
            ..Heartbeat::default()
        }
    }

    #[test]
    fn each_field_has_its_rules() {
        let limits = Limits::of(&Default::default());
        assert_eq!(join().check(&limits), Ok(()));
        let some = || Some(TopicPartitions::from([(TopicId(Uuid::nil()), vec![1])]));
        for bad in [
            Heartbeat { member: String::new(), ..join() },
            Heartbeat { member: "m".repeat(limits.name_bytes + 1), ..join() },
            Heartbeat { instance: Some(String::new()), ..join() },
            Heartbeat { rack: Some(String::new()), ..join() },
            Heartbeat { rebalance_timeout_ms: None, ..join() },
            Heartbeat { owned: None, ..join() },
            Heartbeat { owned: some(), ..join() },
            Heartbeat { topics: None, ..join() },
            Heartbeat { epoch: LEAVE_STATIC, ..join() },
            Heartbeat { epoch: -3, ..join() },
        ] {
            assert!(matches!(bad.check(&limits), Err(GroupError::InvalidRequest(_))), "{bad:?}");
        }
        for good in [
            Heartbeat { topics: None, regex: Some("a.*".into()), ..join() },
            Heartbeat { epoch: LEAVE_STATIC, instance: Some("i".into()), ..join() },
            Heartbeat { epoch: 5, owned: some(), ..join() },
            Heartbeat { assignor: Some("range".into()), ..join() },
        ] {
            assert_eq!(good.check(&limits), Ok(()), "{good:?}");
        }
        let other = Heartbeat { assignor: Some("sticky".into()), ..join() };
        assert_eq!(other.check(&limits), Err(GroupError::UnsupportedAssignor));
        let large = Heartbeat { topics: Some(vec!["t".repeat(249); 20_000]), ..join() };
        assert_eq!(large.check(&limits), Err(GroupError::MemberTooLarge));
    }
}
