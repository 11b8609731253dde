//! Splits a group's write into changes that fit into commands.

use super::settings::PART_BYTES_MAX;
use super::stored_members::{self, Blobs};
use bytes::Bytes;
use highwater_metadata::group_change::{BlobId, GroupMember, GroupWrite};
use highwater_metadata::levels::Level;
use highwater_metadata::raft::types::encoded_size;
use serde::Serialize;
use std::collections::{BTreeSet, VecDeque};

/// Returns the parts of a write, in order. Bytes come before the first member that refers to them. Only the last part
/// is marked whole and carries the rebalance. `is_held` tells whether the group has these bytes already.
pub(crate) fn split(
    group: &str,
    write: &GroupWrite,
    level: Level,
    is_held: impl Fn(BlobId, &Bytes) -> bool,
) -> VecDeque<GroupWrite> {
    let bytes_max = PART_BYTES_MAX.saturating_sub(encoded_bytes(&(group, &write.header, &write.rebalance)));
    let mut blobs: Blobs = write.blobs.iter().cloned().collect();
    let mut seen = BTreeSet::new();
    let mut parts = Parts { done: VecDeque::new(), open: part(write), bytes: 0, bytes_max };
    for id in &write.removed {
        parts.make_room(write, encoded_bytes(id));
        parts.open.removed.push(id.clone());
    }
    for blob in write.header.blobs().iter().copied().filter(|blob| seen.insert(*blob)) {
        if let Some(bytes) = blobs.get(&blob).filter(|bytes| !is_held(blob, bytes)) {
            parts.make_room(write, encoded_bytes(&(blob, bytes)));
            parts.open.blobs.push((blob, bytes.clone()));
        }
    }
    for (id, member) in &write.put {
        let fits = |member: &GroupMember, blobs: &Blobs| {
            let is_too_large = |blob| blobs.get(&blob).is_some_and(|bytes| encoded_bytes(&(blob, bytes)) > bytes_max);
            encoded_bytes(&(id, member)) <= bytes_max && !member.blobs().any(is_too_large)
        };
        let member = stored_members::to_stored(member, level, &mut blobs, fits);
        for blob in member.blobs().filter(|blob| seen.insert(*blob)) {
            if let Some(bytes) = blobs.get(&blob).filter(|bytes| !is_held(blob, bytes)) {
                parts.make_room(write, encoded_bytes(&(blob, bytes)));
                parts.open.blobs.push((blob, bytes.clone()));
            }
        }
        parts.make_room(write, encoded_bytes(&(id, &member)));
        parts.open.put.push((id.clone(), member));
    }
    parts.open.header = write.header.clone();
    parts.open.rebalance = write.rebalance.clone();
    parts.done.push_back(parts.open);
    parts.done
}

struct Parts {
    done: VecDeque<GroupWrite>,
    open: GroupWrite,
    bytes: usize,
    bytes_max: usize,
}

impl Parts {
    fn make_room(&mut self, write: &GroupWrite, bytes: usize) {
        if self.bytes > 0 && self.bytes + bytes > self.bytes_max {
            self.done.push_back(std::mem::replace(&mut self.open, part(write)));
            self.bytes = 0;
        }
        self.bytes += bytes;
    }
}

fn part(write: &GroupWrite) -> GroupWrite {
    let header = write.header.torn();
    GroupWrite { header, put: Vec::new(), removed: Vec::new(), blobs: Vec::new(), rebalance: None }
}

/// Returns the size of a value in a Raft command. A value that cannot be encoded counts as too large, and several of
/// them can still be added up.
pub(crate) fn encoded_bytes(value: &impl Serialize) -> usize {
    encoded_size(value).ok().and_then(|size| usize::try_from(size).ok()).unwrap_or(usize::MAX / 8)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::group_change::*;
    use highwater_metadata::image::groups::Group;

    fn write(members: usize, metadata: &[usize]) -> GroupWrite {
        let header = GroupHeader::Classic {
            protocol_type: "consumer".into(),
            protocol: Some("range".into()),
            generation: 3,
            leader: Some("m0".into()),
            is_whole: true,
        };
        let blobs: Vec<(BlobId, Bytes)> =
            (0..).zip(metadata).map(|(id, bytes)| (BlobId(id), Bytes::from(vec![7; *bytes]))).collect();
        let member = |n: usize| {
            let protocols = vec![("range".to_string(), BlobId((n % metadata.len()) as u64))];
            GroupMember::Classic(ClassicMember { protocols, ..ClassicMember::default() })
        };
        let put = (0..members).map(|n| (format!("m{n}"), member(n))).collect();
        let reason = RebalanceReason::MemberJoined("m0".into());
        let rebalance = Some(Rebalance { at_ms: 1, epoch: 3, members: 1, reason, others: 0, said: None });
        GroupWrite { header, put, removed: vec!["gone".into()], blobs, rebalance }
    }

    #[test]
    fn a_small_write_is_one_part_without_the_bytes_that_the_group_has() {
        let whole = write(3, &[10, 20]);
        assert_eq!(split("g", &whole, Level::newest(), |_, _| false), std::slice::from_ref(&whole));
        let parts = split("g", &whole, Level::newest(), |id, _| id == BlobId(0));
        assert_eq!(parts[0].blobs, whole.blobs[1..]);
    }

    #[test]
    fn parts_are_bounded_and_together_equal_the_whole_write() {
        let whole = write(5_000, &[200 * 1024, 100, 150 * 1024]);
        let parts = split("g", &whole, Level::newest(), |_, _| false);
        assert!(parts.len() > 2, "{}", parts.len());
        let mut group = Group::new(parts[0].header.clone());
        for (revision, part) in (1..).zip(&parts) {
            assert!(encoded_bytes(part) < PART_BYTES_MAX + 4_096);
            assert_eq!(part.header.is_whole(), revision as usize == parts.len());
            group = group.after(part, revision).expect("each part can be applied after the parts before it");
        }
        let at_once = Group::new(whole.header.clone()).after(&whole, group.revision).expect("fits");
        assert_eq!(group, at_once);
    }

    #[test]
    fn members_larger_than_a_command_are_stored_in_pieces() {
        [Level(5), Level(6)].into_iter().for_each(store_large_members);
    }

    fn store_large_members(level: Level) {
        let mut whole = write(4, &[1 << 20, 0]);
        let GroupMember::Classic(member) = &mut whole.put[1].1 else { panic!("a classic member") };
        member.assignment = (0..500_000u32).flat_map(u32::to_be_bytes).collect();
        let apply = |group: Group, write: &GroupWrite| {
            let parts = split("g", write, level, |id, _| group.blobs.contains_key(&id));
            assert!(parts.iter().all(|part| encoded_bytes(part) < PART_BYTES_MAX + 64));
            (parts.iter().fold(group, |group, part| group.after(part, 1).expect("the part applies")), parts.len())
        };
        let (group, _) = apply(Group::new(whole.header.clone()), &whole);
        let at_once = Group::new(whole.header.clone()).after(&whole, 1).expect("fits");
        let joined = stored_members::read(&group);
        assert!(joined.members == at_once.members);
        assert!(whole.blobs.iter().all(|(id, bytes)| joined.blobs[id].bytes == *bytes));
        assert_eq!(apply(group.clone(), &whole).1, 1, "the group has all pieces already");
        let removed = whole.put.drain(..).map(|(id, _)| id).collect();
        assert!(apply(group, &GroupWrite { removed, ..whole }).0.blobs.is_empty(), "pieces go with their members");
    }
}
