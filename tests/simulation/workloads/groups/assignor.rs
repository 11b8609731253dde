//! The decisions of a classic group's assignor.

use highwater_wire::embedded::{self, Named};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use std::collections::BTreeMap;

/// The number of partitions of each topic that exists.
pub type PartitionCounts = BTreeMap<String, i32>;

/// Deals the partitions out in turn. Leaves out each one that another member still owns (KIP-429), and returns
/// whether it left out none.
pub fn assign(
    members: &[JoinGroupResponseMember],
    counts: &PartitionCounts,
) -> (Vec<SyncGroupRequestAssignment>, bool) {
    let owned = |member: &JoinGroupResponseMember| embedded::subscription(&member.metadata).unwrap_or_default().owned;
    let owned = Vec::from_iter(members.iter().map(owned));
    let (mut assigned, mut is_complete) = (vec![Named::new(); members.len()], true);
    let partitions = counts.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (topic, partition)));
    for ((topic, partition), turn) in partitions.zip((0..members.len()).cycle()) {
        let owns = |other: usize| owned[other].get(topic).is_some_and(|owned| owned.contains(&partition));
        if (0..members.len()).any(|other| other != turn && owns(other)) {
            is_complete = false;
        } else {
            assigned[turn].entry(topic.clone()).or_default().push(partition);
        }
    }
    let assignments = members.iter().zip(&assigned).map(|(member, partitions)| {
        let assignment = SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone());
        assignment.with_assignment(embedded::assignment(0, partitions))
    });
    (assignments.collect(), is_complete)
}
