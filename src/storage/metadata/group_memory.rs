//! Charges the groups in this node's image to its memory for groups.

use super::group_change::{BlobId, GroupHeader, GroupMember, Rebalance, TopicPartitions};
use super::image::groups::{Group, Groups};
use super::quorum::Quorum;
use highwater_budget::Share;
use imbl::ordmap::DiffItem;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;

/// The least time between two counts. A count visits all members of the groups that have changed.
const PAUSE: Duration = Duration::from_millis(100);
/// The first node of a map, which has room for more entries than most groups need.
const NODE_BYTES: usize = 640;
/// An entry of a map whose nodes are half full.
const ENTRY_BYTES: usize = 72;
const TASK_BYTES: usize = 24;

/// Follows the image until the node stops.
pub async fn charge(quorum: Quorum) {
    let (mut lease, mut counted) = (highwater_budget::pool(Share::Groups).charge(0), Groups::default());
    loop {
        let mut updates = quorum.subscribe();
        let groups = quorum.image().groups.clone();
        lease.resize(counted.groups.diff(&groups.groups).fold(lease.bytes(), |bytes, change| match change {
            DiffItem::Add(name, group) => bytes + group_bytes(name, group),
            DiffItem::Update { old, new } => bytes + group_bytes(new.0, new.1) - group_bytes(old.0, old.1),
            DiffItem::Remove(name, group) => bytes - group_bytes(name, group),
        }));
        counted = groups;
        if matches!(updates.recv().await, Err(RecvError::Closed)) {
            return;
        }
        // Unread updates would keep their images alive.
        drop(updates);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Estimates the heap that a group takes in the image.
pub fn group_bytes(name: &str, group: &Group) -> usize {
    let members = group.members.iter().map(|(id, member)| ENTRY_BYTES + text_bytes(id) + member_bytes(member));
    let blobs = group.blobs.values().map(|blob| 2 * ENTRY_BYTES + blob.bytes.len());
    let history = group.history.iter().map(|rebalance| {
        let texts = rebalance.reason.subject().into_iter().chain(rebalance.said.as_deref());
        size_of::<Rebalance>() + texts.map(text_bytes).sum::<usize>()
    });
    let header = match &group.header {
        GroupHeader::Classic { protocol_type, protocol, leader, .. } => {
            texts_bytes([protocol_type].into_iter().chain(protocol).chain(leader))
        }
        _ => 0,
    };
    let nodes = usize::from(!group.members.is_empty()) + usize::from(!group.blobs.is_empty());
    let fixed = 2 * ENTRY_BYTES + size_of::<Group>() + nodes * NODE_BYTES;
    fixed + text_bytes(name) + header + members.chain(blobs).chain(history).sum::<usize>()
}

fn member_bytes(member: &GroupMember) -> usize {
    let protocols = |list: &[(String, BlobId)]| texts_bytes(list.iter().map(|(name, _)| name));
    let own = match member {
        GroupMember::Classic(member) => member.assignment.len() + protocols(&member.protocols),
        GroupMember::Consumer(member) => {
            let texts = member.subscribed_topics.iter().chain(&member.subscribed_regex).chain(&member.rack_id);
            let lists = [&member.assigned, &member.pending_revocation, &member.target].map(partitions_bytes);
            let classic = member.classic.as_ref().map_or(0, |classic| protocols(&classic.protocols));
            texts_bytes(texts) + lists.iter().sum::<usize>() + classic
        }
        GroupMember::InPieces(pieces) => size_of_val(&pieces[..]),
        GroupMember::Share(member) => {
            texts_bytes(member.subscribed_topics.iter().chain(&member.rack_id)) + partitions_bytes(&member.assigned)
        }
        GroupMember::Streams(member) => {
            let tags = member.client_tags.iter().flat_map(|(key, value)| [key, value]);
            let host = member.endpoint.iter().map(|endpoint| &endpoint.host);
            let lists = [&member.assigned, &member.revoking, &member.target];
            let tasks: usize = lists.iter().map(|tasks| tasks.active.len() + tasks.standby.len()).sum();
            let texts = tags.chain(host).chain(&member.rack_id).chain([&member.process_id]);
            NODE_BYTES + texts_bytes(texts) + tasks * TASK_BYTES
        }
    };
    let (client, host) = member.client();
    size_of::<GroupMember>() + text_bytes(client) + text_bytes(host) + member.instance_id().map_or(0, text_bytes) + own
}

/// Estimates the heap of a list of partitions.
pub fn partitions_bytes(list: &TopicPartitions) -> usize {
    let topics: usize = list.values().map(|numbers| ENTRY_BYTES + size_of_val(&numbers[..])).sum();
    if list.is_empty() { 0 } else { NODE_BYTES + topics }
}

fn texts_bytes<'a>(texts: impl Iterator<Item = &'a String>) -> usize {
    texts.map(|text| size_of::<String>() + text_bytes(text)).sum()
}

fn text_bytes(text: &str) -> usize {
    text.len().next_multiple_of(16)
}
