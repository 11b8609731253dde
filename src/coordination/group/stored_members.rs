//! Converts members between the form that the image holds and the form that all other code uses.
//!
//! ```text
//! member ─→ to_stored: in pieces if it is too large, in the old form below level 6 ─→ image ─→ read ─→ member
//! ```
//!
//! Pieces are blobs, named by their hash. Members with the same subscription share them, and a write leaves out those
//! that the group has.

use super::old_members;
use bytes::Bytes;
use highwater_metadata::group_change::{BlobId, GroupMember, Piece};
use highwater_metadata::image::groups::{Blob, Group};
use highwater_metadata::levels::{Feature, Level};
use highwater_metadata::raft::types::{decode, digest, encode};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

const PIECE_BYTES: usize = 64 << 10;

pub(crate) type Blobs = BTreeMap<BlobId, Bytes>;

/// Returns the form in which a member is stored at this level. `blobs` holds the bytes that the member names, and gets
/// its pieces unless the member `fits` into a command.
pub(crate) fn to_stored(
    member: &GroupMember,
    level: Level,
    blobs: &mut Blobs,
    fits: impl Fn(&GroupMember, &Blobs) -> bool,
) -> GroupMember {
    let at_level = |member| if level.has(Feature::MemberFields) { member } else { old_members::to_old(member) };
    let member = at_level(member.clone());
    if fits(&member, blobs) { member } else { cut(&member, blobs).map_or(member, at_level) }
}

/// Returns the group with whole members in their present form. The counts of its blobs' references are not kept.
pub fn read(stored: &Group) -> Cow<'_, Group> {
    let mut group = Cow::Borrowed(stored);
    for (id, member) in &stored.members {
        let mut present = old_members::from_old(member);
        if let GroupMember::InPieces(pieces) = present.as_ref().unwrap_or(member) {
            present = join(pieces, group.to_mut()).map(|whole| old_members::from_old(&whole).unwrap_or(whole));
        }
        if let Some(present) = present {
            group.to_mut().members.insert(id.clone(), Arc::new(present));
        }
    }
    group
}

/// Returns `None` if the member cannot be encoded.
fn cut(member: &GroupMember, blobs: &mut Blobs) -> Option<GroupMember> {
    let mut wholes = BTreeMap::from([(None, Bytes::from(encode(member, usize::MAX).ok()?))]);
    for id in member.blobs() {
        wholes.insert(Some(id), blobs.get(&id)?.clone());
    }
    let mut pieces = Vec::new();
    for (part_of, whole) in wholes {
        // Empty bytes have one empty piece.
        for start in (0..whole.len().max(1)).step_by(PIECE_BYTES) {
            let blob = add(whole.slice(start..whole.len().min(start + PIECE_BYTES)), blobs);
            pieces.push(Piece { part_of, blob });
        }
    }
    Some(GroupMember::InPieces(pieces))
}

fn add(piece: Bytes, blobs: &mut Blobs) -> BlobId {
    let mut id = BlobId(digest(&piece));
    loop {
        match blobs.entry(id) {
            Entry::Occupied(known) if *known.get() != piece => id = BlobId(id.0.wrapping_add(1)),
            entry => {
                entry.or_insert(piece);
                return id;
            }
        }
    }
}

/// Returns the member of these pieces, and adds the blobs that it names to the group.
fn join(pieces: &[Piece], group: &mut Group) -> Option<GroupMember> {
    let whole = |group: &Group, part_of| {
        let own = pieces.iter().filter(|piece| piece.part_of == part_of);
        let parts: Option<Vec<&[u8]>> = own.map(|piece| Some(&group.blobs.get(&piece.blob)?.bytes[..])).collect();
        Some(parts?.concat())
    };
    let member: GroupMember = decode(&whole(group, None)?, usize::MAX).ok()?;
    for id in member.blobs() {
        if !group.blobs.contains_key(&id) {
            let bytes = Bytes::from(whole(group, Some(id))?);
            group.blobs.insert(id, Blob { bytes, references: 0 });
        }
    }
    Some(member)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::command::{Command, GroupChange};
    use highwater_metadata::group_change::{GroupHeader, GroupWrite};
    use highwater_metadata::streams_group::StreamsMember;

    /// Stores a static member of a streams group. Returns the group, and the feature that its command needs.
    fn store(group: &Group, id: &str, level: Level, fits: bool) -> (Group, Option<Feature>) {
        let mut blobs = Blobs::new();
        let put = vec![(id.to_string(), to_stored(&member(), level, &mut blobs, |_, _| fits))];
        let (header, blobs) = (group.header.clone(), blobs.into_iter().collect());
        let write = GroupWrite { header, put, removed: Vec::new(), blobs, rebalance: None };
        let write: GroupWrite = decode(&encode(&write, usize::MAX).unwrap(), usize::MAX).unwrap();
        let next = group.after(&write, group.revision + 1).unwrap();
        let change = GroupChange {
            group: "g".into(),
            coordinator: highwater_ids::TopicPartition::new(Default::default(), 0),
            leader_epoch: Default::default(),
            expected: group.revision,
            revision: next.revision,
            write: Some(write),
        };
        (next, Command::ChangeGroups { changes: vec![change] }.feature())
    }

    fn member() -> GroupMember {
        let client_tags = BTreeMap::from([("zone".to_string(), "a".to_string())]);
        GroupMember::Streams(StreamsMember { instance_id: Some("i".into()), client_tags, ..StreamsMember::default() })
    }

    #[test]
    fn members_of_both_levels_stand_in_one_group_and_read_alike() {
        let header =
            GroupHeader::Streams { epoch: 1, topology: Vec::new(), targets_hash: 1, shutdown_by: None, is_whole: true };
        let mut group = Group::new(header);
        for (level, fits) in [(5, true), (5, false), (6, true), (6, false)] {
            let id = format!("{level} {fits}");
            let (next, needed) = store(&group, &id, Level(level), fits);
            group = next;
            assert_eq!(needed == Some(Feature::MemberFields), level == 6, "{id}");
            assert_eq!(*group.members[&id] == member(), level == 6 && fits, "{id}");
        }
        let snapshot: Group = decode(&encode(&group, usize::MAX).unwrap(), usize::MAX).unwrap();
        assert_eq!(snapshot, group);
        assert_eq!(Vec::from_iter(read(&snapshot).members.values().map(|it| (**it).clone())), vec![member(); 4]);
    }
}
