//! Changes of consumer groups, as their coordinators write them: the state that must outlive a coordinator.
//!
//! A group is one header and its members. A write carries the members that changed, each whole. So a rebalance that
//! changes little in a large group is a small command. Opaque bytes that many members have in common (their
//! subscriptions) are named by [`BlobId`] and stored once for each group.
//!
//! A write that is larger than a command is split into several changes. All but the last have a header that is not
//! whole. A write whose last part is missing is *torn*; no member has been told of it.

use super::streams_group::StreamsMember;
use bytes::Bytes;
use highwater_ids::*;
use serde::{Deserialize, Serialize, Serializer};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// One group's next state, written by its coordinator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupChange {
    pub group: String,
    /// The `__consumer_offsets` partition that coordinates the group, and the leader epoch the coordinator acts in.
    pub coordinator: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    /// The group's revision that this change was computed from; 0 if the group does not exist.
    pub expected: u64,
    /// The group's revision after this change, above `expected`. A coordinator uses each number once. So of two writes
    /// with unknown outcomes, no part of one can follow a part of the other.
    pub revision: u64,
    /// `None` removes the group.
    pub write: Option<GroupWrite>,
}

/// A write to one group. Removals are applied before additions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupWrite {
    pub header: GroupHeader,
    /// New or changed members, each whole.
    pub put: Vec<(String, GroupMember)>,
    /// Ids of members that left the group. An id that never was a member's is no error.
    pub removed: Vec<String>,
    /// The bytes that `put` and the header name. Bytes that the group has already may be left out.
    pub blobs: Vec<(BlobId, Bytes)>,
    /// The rebalance to add to the group's history.
    pub rebalance: Option<Rebalance>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum GroupHeader {
    Classic {
        /// `consumer`, `connect` …: opaque to the broker.
        protocol_type: String,
        protocol: Option<String>,
        generation: i32,
        leader: Option<String>,
        is_whole: bool,
    },
    /// KIP-848.
    Consumer {
        epoch: i32,
        /// The epoch that the members' targets were computed for.
        assignment_epoch: i32,
        /// A hash of the subscribed topics as they were at `epoch`.
        topics_hash: u64,
        assignor: String,
        is_whole: bool,
    },
    /// KIP-932.
    Share {
        epoch: i32,
        /// Changes whenever the empty group gets a member. Only an empty group's offsets can be reset, so partition
        /// leaders read the state again when they see another tenure.
        tenure: u64,
        /// A hash of the subscribed topics as they were at `epoch`.
        topics_hash: u64,
        is_whole: bool,
    },
    /// KIP-1071.
    Streams {
        epoch: i32,
        /// The pieces of the encoded topology. They stay while the group is empty, because Kafka's tools find the
        /// application's topics through them.
        topology: Vec<BlobId>,
        /// A hash of the tasks and the number of standbys that the members' targets were computed for.
        targets_hash: u64,
        /// The member that asked all instances of the application to stop.
        shutdown_by: Option<String>,
        is_whole: bool,
    },
}

/// A type of group that is a feature in Kafka's sense.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupFeature {
    Share,
    Streams,
}

impl GroupFeature {
    /// Returns Kafka's name of the feature, under which the image notes its first use.
    pub const fn name(self) -> &'static str {
        match self {
            GroupFeature::Share => "share.version",
            GroupFeature::Streams => "streams.version",
        }
    }

    /// Returns the level that this release serves. Level 2 of share groups adds dead letters.
    pub const fn level(self) -> i16 {
        match self {
            GroupFeature::Share => 2,
            GroupFeature::Streams => 1,
        }
    }
}

impl GroupHeader {
    /// The generation or the group epoch.
    pub fn epoch(&self) -> i32 {
        match self {
            GroupHeader::Classic { generation, .. } => *generation,
            GroupHeader::Consumer { epoch, .. }
            | GroupHeader::Share { epoch, .. }
            | GroupHeader::Streams { epoch, .. } => *epoch,
        }
    }

    pub fn is_whole(&self) -> bool {
        match self {
            GroupHeader::Classic { is_whole, .. }
            | GroupHeader::Consumer { is_whole, .. }
            | GroupHeader::Share { is_whole, .. }
            | GroupHeader::Streams { is_whole, .. } => *is_whole,
        }
    }

    /// Returns the header for the parts of a split write before its last.
    pub fn torn(&self) -> GroupHeader {
        let mut torn = self.clone();
        match &mut torn {
            GroupHeader::Classic { is_whole, .. }
            | GroupHeader::Consumer { is_whole, .. }
            | GroupHeader::Share { is_whole, .. }
            | GroupHeader::Streams { is_whole, .. } => *is_whole = false,
        }
        torn
    }

    /// Kafka's name of the kind of protocol that the members speak among themselves.
    pub fn protocol_type(&self) -> &str {
        match self {
            GroupHeader::Classic { protocol_type, .. } => protocol_type,
            _ => self.type_name(),
        }
    }

    /// The names of the bytes that the group keeps whether or not a member names them.
    pub fn blobs(&self) -> &[BlobId] {
        if let GroupHeader::Streams { topology, .. } = self { topology } else { &[] }
    }

    /// Kafka's name of the group's type.
    pub fn type_name(&self) -> &'static str {
        match self {
            GroupHeader::Classic { .. } => "classic",
            GroupHeader::Consumer { .. } => "consumer",
            GroupHeader::Share { .. } => "share",
            GroupHeader::Streams { .. } => "streams",
        }
    }
}

/// Names bytes within one group: by their hash, or by a number above it if other bytes have that name already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlobId(pub u64);

/// A member as the image holds it. Readers first pass its group through `group/stored_members.rs`, which joins pieces
/// and converts the forms of older levels.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "EncodedMember<'static>")]
pub enum GroupMember {
    Classic(ClassicMember),
    Consumer(ConsumerMember),
    Share(ShareMember),
    Streams(StreamsMember),
    /// A member that is too large for one command.
    InPieces(Vec<Piece>),
}

/// One piece of a large member. The pieces of a whole stand in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// A blob that the member names, or `None` for the encoded member itself.
    pub part_of: Option<BlobId>,
    pub blob: BlobId,
}

/// The encoding of a member. A struct cannot grow in bincode, so a new field needs a further variant.
#[derive(Serialize, Deserialize)]
#[serde(rename = "GroupMember")]
enum EncodedMember<'a> {
    Classic(Cow<'a, ClassicMember>),
    Consumer(Cow<'a, ConsumerMember>),
    Share(Cow<'a, ShareMember>),
    Streams(Cow<'a, StreamsMember>),
    InPieces(Cow<'a, [Piece]>),
    StaticStreams { instance_id: Cow<'a, str>, member: Cow<'a, StreamsMember> },
}

impl Serialize for GroupMember {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let encoded = match self {
            GroupMember::Classic(member) => EncodedMember::Classic(Cow::Borrowed(member)),
            GroupMember::Consumer(member) => EncodedMember::Consumer(Cow::Borrowed(member)),
            GroupMember::Share(member) => EncodedMember::Share(Cow::Borrowed(member)),
            GroupMember::Streams(member) => match &member.instance_id {
                None => EncodedMember::Streams(Cow::Borrowed(member)),
                Some(id) => EncodedMember::StaticStreams { instance_id: id.into(), member: Cow::Borrowed(member) },
            },
            GroupMember::InPieces(pieces) => EncodedMember::InPieces(pieces.into()),
        };
        encoded.serialize(serializer)
    }
}

impl From<EncodedMember<'_>> for GroupMember {
    fn from(encoded: EncodedMember<'_>) -> GroupMember {
        match encoded {
            EncodedMember::Classic(member) => GroupMember::Classic(member.into_owned()),
            EncodedMember::Consumer(member) => GroupMember::Consumer(member.into_owned()),
            EncodedMember::Share(member) => GroupMember::Share(member.into_owned()),
            EncodedMember::Streams(member) => GroupMember::Streams(member.into_owned()),
            EncodedMember::InPieces(pieces) => GroupMember::InPieces(pieces.into_owned()),
            EncodedMember::StaticStreams { instance_id, member } => {
                GroupMember::Streams(StreamsMember { instance_id: Some(instance_id.into()), ..member.into_owned() })
            }
        }
    }
}

impl GroupMember {
    /// The names of the bytes that this member uses, each as often as the member names it.
    pub fn blobs(&self) -> impl Iterator<Item = BlobId> + '_ {
        let (protocols, pieces): (&[(String, BlobId)], &[Piece]) = match self {
            GroupMember::Classic(member) => (&member.protocols, &[]),
            GroupMember::Consumer(ConsumerMember { classic: Some(classic), .. }) => (&classic.protocols, &[]),
            GroupMember::InPieces(pieces) => (&[], pieces),
            GroupMember::Consumer(_) | GroupMember::Share(_) | GroupMember::Streams(_) => (&[], &[]),
        };
        protocols.iter().map(|(_, blob)| *blob).chain(pieces.iter().map(|piece| piece.blob))
    }

    /// Tells whether the encoding needs [`Feature::MemberFields`].
    pub(crate) fn has_new_fields(&self) -> bool {
        matches!(self, GroupMember::InPieces(_) | GroupMember::Streams(StreamsMember { instance_id: Some(_), .. }))
    }

    pub fn instance_id(&self) -> Option<&str> {
        match self {
            GroupMember::Classic(member) => member.instance_id.as_deref(),
            GroupMember::Consumer(member) => member.instance_id.as_deref(),
            GroupMember::Streams(member) => member.instance_id.as_deref(),
            GroupMember::Share(_) | GroupMember::InPieces(_) => None,
        }
    }

    /// The client's name and address.
    pub fn client(&self) -> (&str, &str) {
        match self {
            GroupMember::Classic(member) => (&member.client_id, &member.client_host),
            GroupMember::Consumer(member) => (&member.client_id, &member.client_host),
            GroupMember::Share(member) => (&member.client_id, &member.client_host),
            GroupMember::Streams(member) => (&member.client_id, &member.client_host),
            GroupMember::InPieces(_) => ("", ""),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClassicMember {
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    /// In the member's order of preference.
    pub protocols: Vec<(String, BlobId)>,
    pub assignment: Bytes,
}

/// Partition numbers by topic, ascending.
pub type TopicPartitions = BTreeMap<TopicId, Vec<i32>>;

/// A member's state in the reconciliation of KIP-848.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    /// The member has the partitions that it should have.
    #[default]
    Stable,
    /// The member has been asked to revoke partitions, and has not confirmed it yet.
    Unrevoked,
    /// The member waits for partitions that other members still have.
    Unreleased,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ConsumerMember {
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub subscribed_topics: Vec<String>,
    pub subscribed_regex: Option<String>,
    pub assignor: Option<String>,
    pub member_epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    /// The partitions that the member owns and has been told of.
    pub assigned: TopicPartitions,
    pub pending_revocation: TopicPartitions,
    pub target: TopicPartitions,
    /// Set for a member that speaks the classic protocol in a group of the new one.
    pub classic: Option<ClassicPart>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClassicPart {
    pub session_timeout_ms: i32,
    pub protocols: Vec<(String, BlobId)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareMember {
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// Sorted, without repetitions.
    pub subscribed_topics: Vec<String>,
    pub member_epoch: i32,
    pub previous_epoch: i32,
    /// The partitions that the member should read. Other members may read them too.
    pub assigned: TopicPartitions,
}

/// One completed rebalance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rebalance {
    /// In milliseconds since 1970, by the coordinator's clock.
    pub at_ms: i64,
    /// The generation or epoch that the rebalance led to.
    pub epoch: i32,
    pub members: i32,
    /// The first reason for the rebalance.
    pub reason: RebalanceReason,
    /// The number of further reasons that came before it was done.
    pub others: i32,
    /// The reason that the client gave (KIP-800).
    pub said: Option<String>,
}

/// Why a group rebalanced. The ids and topic names in it have bounds of their own, checked where requests come in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RebalanceReason {
    MemberJoined(String),
    MemberLeft(String),
    /// No heartbeat came for the member's session timeout.
    MemberTimedOut(String),
    /// The member did not join again, ask for its assignment or revoke partitions within the rebalance timeout.
    MemberTooSlow(String),
    SubscriptionChanged(String),
    /// A static member came back with other protocols.
    MemberReplaced(String),
    /// The leader of a classic group joined again, because it wants to assign anew.
    LeaderRejoined(String),
    /// The number of partitions of this topic changed.
    PartitionsChanged(String),
    /// The last coordinator left a torn write, or an assignment was being committed when the coordinator moved.
    CoordinatorMoved,
    /// An assignment could not be committed.
    NotCommitted,
    /// The group uses this assignor now.
    AssignorChanged(String),
    /// The group changed from the classic protocol to the new one, or back.
    ProtocolChanged,
    /// A client's or operator's request that is none of the above.
    Requested,
    /// The member is larger than can be stored, or the assignment is that it made as the leader.
    MemberTooLarge(String),
}

impl RebalanceReason {
    /// The reason without the member or topic, as a label for metrics.
    pub fn name(&self) -> &'static str {
        match self {
            RebalanceReason::MemberJoined(_) => "member_joined",
            RebalanceReason::MemberLeft(_) => "member_left",
            RebalanceReason::MemberTimedOut(_) => "member_timed_out",
            RebalanceReason::MemberTooSlow(_) => "member_too_slow",
            RebalanceReason::SubscriptionChanged(_) => "subscription_changed",
            RebalanceReason::MemberReplaced(_) => "member_replaced",
            RebalanceReason::LeaderRejoined(_) => "leader_rejoined",
            RebalanceReason::PartitionsChanged(_) => "partitions_changed",
            RebalanceReason::CoordinatorMoved => "coordinator_moved",
            RebalanceReason::NotCommitted => "not_committed",
            RebalanceReason::AssignorChanged(_) => "assignor_changed",
            RebalanceReason::ProtocolChanged => "protocol_changed",
            RebalanceReason::Requested => "requested",
            RebalanceReason::MemberTooLarge(_) => "member_too_large",
        }
    }

    /// The member or topic that the reason is about.
    pub fn subject(&self) -> Option<&str> {
        match self {
            RebalanceReason::MemberJoined(subject)
            | RebalanceReason::MemberLeft(subject)
            | RebalanceReason::MemberTimedOut(subject)
            | RebalanceReason::MemberTooSlow(subject)
            | RebalanceReason::MemberTooLarge(subject)
            | RebalanceReason::SubscriptionChanged(subject)
            | RebalanceReason::MemberReplaced(subject)
            | RebalanceReason::LeaderRejoined(subject)
            | RebalanceReason::PartitionsChanged(subject)
            | RebalanceReason::AssignorChanged(subject) => Some(subject),
            RebalanceReason::CoordinatorMoved
            | RebalanceReason::NotCommitted
            | RebalanceReason::ProtocolChanged
            | RebalanceReason::Requested => None,
        }
    }
}
