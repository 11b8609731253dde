//! Kafka's record of a group's members in `__consumer_offsets`. Only other programs, such as Burrow, read its value.
//!
//! ```text
//! key     version i16 (2) · group
//! value   version i16 (3) · protocol type · generation i32 · protocol? · leader? · time i64 · [member]
//! member  id · instance? · client · host · rebalance timeout i32 · session timeout i32 · subscription · assignment
//! ```
//!
//! Those programs know only classic groups, so consumer groups and streams groups take this form too.

use super::records::put_text;
use crate::assigned::{Partitions, by_member};
use crate::stored_members;
use bytes::{BufMut, Bytes};
use highwater_metadata::group_change::{GroupHeader, GroupMember};
use highwater_metadata::image::Image;
use highwater_metadata::image::groups::Group;
use highwater_metadata::streams_group::STREAMS_ASSIGNOR;
use highwater_wire::embedded;

const KEY_VERSION: [u8; 2] = 2i16.to_be_bytes();
const VALUE_VERSION: i16 = 3;
/// Keeps a record below the megabyte that consumers fetch by default.
const VALUE_BYTES_MAX: usize = 900 << 10;

pub(crate) fn encode_key(group: &str) -> Vec<u8> {
    let mut bytes = KEY_VERSION.to_vec();
    put_text(&mut bytes, group);
    bytes
}

/// Returns the group's id; `None` for the key of another kind of record.
pub(crate) fn decode_key(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes.strip_prefix(&KEY_VERSION)?.get(2..)?).ok()
}

/// Returns the forms of a group's value, the best first: with the members' own bytes, with only their partitions, and
/// without members. A share group has none, because its partitions have no owners.
pub(crate) fn encode_values(stored: &Group, image: &Image) -> Vec<Vec<u8>> {
    let (protocol_type, protocol, leader) = match &stored.header {
        GroupHeader::Classic { protocol_type, protocol, leader, .. } => {
            (protocol_type.as_str(), protocol.as_deref(), leader.as_deref())
        }
        GroupHeader::Consumer { assignor, .. } => (embedded::CONSUMER, Some(assignor.as_str()), None),
        GroupHeader::Streams { .. } => (embedded::CONSUMER, Some(STREAMS_ASSIGNOR), None),
        GroupHeader::Share { .. } => return Vec::new(),
    };
    let group = stored_members::read(stored);
    let original = |_: &str, member: &GroupMember| {
        let GroupMember::Classic(member) = member else { return None };
        let (_, blob) = member.protocols.iter().find(|(name, _)| Some(name.as_str()) == protocol)?;
        Some([group.blobs.get(blob)?.bytes.clone(), member.assignment.clone()])
    };
    let (owned, are_consumers) = (by_member(&group, image), protocol_type == embedded::CONSUMER);
    let reduced =
        |id: &str, _: &GroupMember| Some(owned.get(id).filter(|_| are_consumers).map(embed).unwrap_or_default());
    let lists = [encode_members(&group, original), encode_members(&group, reduced), Some(0i32.to_be_bytes().to_vec())];
    let mut bytes = VALUE_VERSION.to_be_bytes().to_vec();
    put_text(&mut bytes, protocol_type);
    bytes.put_i32(group.header.epoch());
    put_nullable(&mut bytes, protocol);
    put_nullable(&mut bytes, leader);
    bytes.put_i64(group.history.last().map_or(-1, |rebalance| rebalance.at_ms));
    lists.into_iter().flatten().map(|members| [&bytes[..], &members[..]].concat()).collect()
}

/// `embedded_of` gives a member's subscription and assignment. Returns `None` if it fails, or the list is too large.
fn encode_members(group: &Group, embedded_of: impl Fn(&str, &GroupMember) -> Option<[Bytes; 2]>) -> Option<Vec<u8>> {
    let mut bytes = i32::try_from(group.members.len()).ok()?.to_be_bytes().to_vec();
    for (id, member) in &group.members {
        let (rebalance_timeout_ms, session_timeout_ms) = match &**member {
            GroupMember::Classic(member) => (member.rebalance_timeout_ms, member.session_timeout_ms),
            GroupMember::Consumer(member) => (member.rebalance_timeout_ms, 0),
            GroupMember::Streams(member) => (member.rebalance_timeout_ms, 0),
            GroupMember::Share(_) | GroupMember::InPieces(_) => (0, 0),
        };
        let (client, host) = member.client();
        put_text(&mut bytes, id);
        put_nullable(&mut bytes, member.instance_id());
        put_text(&mut bytes, client);
        put_text(&mut bytes, host);
        bytes.put_i32(rebalance_timeout_ms);
        bytes.put_i32(session_timeout_ms);
        for field in embedded_of(id, member)? {
            if bytes.len() + field.len() > VALUE_BYTES_MAX {
                return None;
            }
            bytes.put_i32(i32::try_from(field.len()).ok()?);
            bytes.put_slice(&field);
        }
    }
    Some(bytes)
}

/// Returns the subscription and the assignment of a classic consumer with these partitions.
fn embed(owned: &Partitions) -> [Bytes; 2] {
    let topics: Vec<&str> = owned.keys().map(String::as_str).collect();
    let named = owned.iter().map(|(topic, partitions)| (topic.clone(), partitions.iter().copied().collect())).collect();
    [embedded::plain_subscription(&topics), embedded::assignment(0, &named)]
}

fn put_nullable(bytes: &mut Vec<u8>, text: Option<&str>) {
    match text {
        Some(text) => put_text(bytes, text),
        None => bytes.put_i16(-1),
    }
}
