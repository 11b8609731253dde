//! Reads from the metadata which partitions members own.

use super::stored_members;
use highwater_ids::TopicId;
use highwater_metadata::group_change::{ConsumerMember, GroupMember, ShareMember};
use highwater_metadata::image::Image;
use highwater_metadata::image::groups::Group;
use highwater_metadata::streams_group::Topology;
use highwater_wire::embedded;
use std::collections::{BTreeMap, BTreeSet};

/// Partitions by topic.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

/// Returns the partitions that any member of the group owns.
pub fn owned_partitions(group: &str, image: &Image) -> Partitions {
    let mut owned = Partitions::new();
    let Some(stored) = image.groups.groups.get(group) else { return owned };
    for (topic, partitions) in by_member(stored, image).into_values().flatten() {
        owned.entry(topic).or_default().extend(partitions);
    }
    owned
}

/// Returns the partitions that each member owns; none if its assignment cannot be read.
pub fn by_member(group: &Group, image: &Image) -> BTreeMap<String, Partitions> {
    let (topology, protocol_type) = (group.topology().unwrap_or_default(), group.header.protocol_type());
    let group = stored_members::read(group);
    group.members.iter().map(|(id, member)| (id.clone(), assigned(member, protocol_type, &topology, image))).collect()
}

fn assigned(member: &GroupMember, protocol_type: &str, topology: &Topology, image: &Image) -> Partitions {
    match member {
        GroupMember::Streams(member) => topology.input_partitions(&member.assigned.active, |topic| {
            i32::try_from(image.topic_by_name(topic)?.partitions.len()).ok()
        }),
        GroupMember::InPieces(_) => Partitions::new(),
        GroupMember::Classic(_) if protocol_type != embedded::CONSUMER => Partitions::new(),
        GroupMember::Classic(member) => {
            let assigned = embedded::assigned_partitions(&member.assignment).unwrap_or_default();
            assigned.into_iter().map(|(topic, partitions)| (topic, partitions.into_iter().collect())).collect()
        }
        GroupMember::Consumer(ConsumerMember { assigned, .. }) | GroupMember::Share(ShareMember { assigned, .. }) => {
            let named = |(topic, partitions): (&TopicId, &Vec<i32>)| {
                Some((image.topic(*topic)?.name.clone(), partitions.iter().copied().collect()))
            };
            assigned.iter().filter_map(named).collect()
        }
    }
}
