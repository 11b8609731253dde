//! Stores a member that is too large for one Raft command in pieces, and joins them again.
//!
//! ```text
//! member, its blobs ─ cut ─→ pieces, stored as blobs · a placeholder that names them ─→ image ─ joined ─→ member
//! ```
//!
//! The placeholder is an ordinary classic member with a negative session timeout, and lists its pieces as protocols.
//! So commands and snapshots keep their format, and nodes of release 0.2 apply them. A coordinator of that release
//! sees an expired member and removes it. It would not have admitted the real one either.
//!
//! Pieces are named by their hash. Members with the same subscription share them, and a write leaves out those that
//! the group has.

use bytes::Bytes;
use highwater_metadata::group_change::{BlobId, ClassicMember, GroupMember};
use highwater_metadata::image::groups::{Blob, Group};
use highwater_metadata::raft::types::{decode, digest, encode};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

const PIECE_BYTES: usize = 64 << 10;
/// Marks a placeholder. No member can join with this session timeout.
const PLACEHOLDER_TIMEOUT_MS: i32 = -1;
/// The protocol name of the pieces of the encoded member. The pieces of a blob have the blob's id as their name.
const MEMBER: &str = "member";

/// Returns the placeholder for a member, and adds its pieces to `blobs`, which holds the bytes that the member names.
/// Returns `None` if the member cannot be encoded.
pub(crate) fn cut(member: &GroupMember, blobs: &mut BTreeMap<BlobId, Bytes>) -> Option<GroupMember> {
    let mut wholes = BTreeMap::from([(MEMBER.to_string(), Bytes::from(encode(member, usize::MAX).ok()?))]);
    for id in member.blobs() {
        wholes.insert(id.0.to_string(), blobs.get(&id)?.clone());
    }
    let mut protocols = Vec::new();
    for (name, whole) in wholes {
        // Empty bytes have one empty piece.
        for start in (0..whole.len().max(1)).step_by(PIECE_BYTES) {
            let piece = whole.slice(start..whole.len().min(start + PIECE_BYTES));
            protocols.push((name.clone(), add(piece, blobs)));
        }
    }
    let session_timeout_ms = PLACEHOLDER_TIMEOUT_MS;
    Some(GroupMember::Classic(ClassicMember { session_timeout_ms, protocols, ..ClassicMember::default() }))
}

fn add(piece: Bytes, blobs: &mut BTreeMap<BlobId, Bytes>) -> BlobId {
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

/// Returns the group with real members in the place of placeholders. The counts of its blobs' references are not kept.
pub fn joined(stored: &Group) -> Cow<'_, Group> {
    let mut group = Cow::Borrowed(stored);
    for (id, member) in &stored.members {
        if let GroupMember::Classic(placeholder) = &**member
            && placeholder.session_timeout_ms == PLACEHOLDER_TIMEOUT_MS
            && let Some(member) = join(placeholder, group.to_mut())
        {
            group.to_mut().members.insert(id.clone(), Arc::new(member));
        }
    }
    group
}

/// Returns a placeholder's member, and adds the blobs that it names to the group.
fn join(placeholder: &ClassicMember, group: &mut Group) -> Option<GroupMember> {
    let whole = |group: &Group, name: &str| {
        let own = placeholder.protocols.iter().filter(|(own, _)| own == name);
        let pieces: Option<Vec<&[u8]>> = own.map(|(_, id)| Some(&group.blobs.get(id)?.bytes[..])).collect();
        Some(pieces?.concat())
    };
    let member: GroupMember = decode(&whole(group, MEMBER)?, usize::MAX).ok()?;
    for id in member.blobs() {
        if !group.blobs.contains_key(&id) {
            let bytes = Bytes::from(whole(group, &id.0.to_string())?);
            group.blobs.insert(id, Blob { bytes, references: 0 });
        }
    }
    Some(member)
}
