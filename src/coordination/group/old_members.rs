//! The forms of stored members below feature level 6, which has no fields for these facts:
//!
//! | fact | old form |
//! |---|---|
//! | a member is stored in pieces | a classic member with the session timeout −1, whose protocols are the pieces |
//! | the instance id of a streams member | the client tag [`INSTANCE_TAG`] |
//!
//! A member keeps its form in the image until it is written again, so these forms occur at every level.

use highwater_metadata::group_change::{BlobId, ClassicMember, GroupMember, Piece};

/// No client may send this tag.
pub(crate) const INSTANCE_TAG: &str = "highwater.group.instance.id";
/// No member can join with this session timeout.
const IN_PIECES_TIMEOUT_MS: i32 = -1;
/// The protocol name of the pieces of the encoded member. The pieces of a blob have the blob's id as their name.
const MEMBER: &str = "member";

pub(crate) fn to_old(member: GroupMember) -> GroupMember {
    match member {
        GroupMember::InPieces(pieces) => {
            let name = |piece: &Piece| piece.part_of.map_or(MEMBER.to_string(), |whole| whole.0.to_string());
            let protocols = pieces.iter().map(|piece| (name(piece), piece.blob)).collect();
            let session_timeout_ms = IN_PIECES_TIMEOUT_MS;
            GroupMember::Classic(ClassicMember { session_timeout_ms, protocols, ..ClassicMember::default() })
        }
        GroupMember::Streams(mut member) => {
            member.client_tags.extend(member.instance_id.take().map(|id| (INSTANCE_TAG.to_string(), id)));
            GroupMember::Streams(member)
        }
        other => other,
    }
}

/// Returns `None` unless the member has an old form.
pub(crate) fn from_old(member: &GroupMember) -> Option<GroupMember> {
    match member {
        GroupMember::Classic(member) if member.session_timeout_ms == IN_PIECES_TIMEOUT_MS => {
            let piece = |(name, blob): &(String, BlobId)| Piece { part_of: name.parse().ok().map(BlobId), blob: *blob };
            Some(GroupMember::InPieces(member.protocols.iter().map(piece).collect()))
        }
        GroupMember::Streams(member) if member.client_tags.contains_key(INSTANCE_TAG) => {
            let mut member = member.clone();
            member.instance_id = member.client_tags.remove(INSTANCE_TAG);
            Some(GroupMember::Streams(member))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::raft::types::encode;
    use highwater_metadata::streams_group::StreamsMember;

    #[test]
    fn the_old_forms_keep_their_bytes() {
        let pieces = [(None, 8), (Some(BlobId(7)), 9)].map(|(part_of, blob)| Piece { part_of, blob: BlobId(blob) });
        let in_pieces = [&[1, 0, 0, 0, 0, 1, 0, 2, 6][..], b"member", &[8, 1, b'7', 9, 0]].concat();
        let streams = StreamsMember { instance_id: Some("i".into()), ..StreamsMember::default() };
        let tagged =
            [&[1, 3, 0, 0, 0, 0, 0, 0, 1, 27][..], b"highwater.group.instance.id", &[1, b'i'], &[0; 9]].concat();
        for (member, bytes) in
            [(GroupMember::InPieces(pieces.into()), in_pieces), (GroupMember::Streams(streams), tagged)]
        {
            let old = to_old(member.clone());
            assert_eq!(encode(&old, usize::MAX), Ok(bytes));
            assert_eq!(from_old(&old), Some(member));
        }
    }
}
