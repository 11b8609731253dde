//! The requests about a share group, and the responses to them.

use crate::consumer::requests::{JOIN, LEAVE};
use crate::error::GroupError;
use crate::limits::{Limits, refuses};
use crate::phase::Phase;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::group_change::ShareMember;
use highwater_metadata::share_state::patch::Patch;
use highwater_proto::metadata::ShareExtras;
use highwater_telemetry::limits;

/// Kafka's name of the only assignor of share groups.
pub const ASSIGNOR: &str = "simple";
/// The length of a UUID as text. ShareFetch refuses longer member ids too.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// A ShareGroupHeartbeat request. A field that is `None` has not changed since the last request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heartbeat {
    pub group: String,
    pub member: String,
    /// The member's epoch, [`JOIN`] or [`LEAVE`].
    pub epoch: i32,
    pub rack: Option<String>,
    pub topics: Option<Vec<String>>,
    pub client_id: String,
    pub client_host: String,
}

impl Heartbeat {
    /// Checks the fields that can be checked without the group.
    pub(crate) fn check(&self, max: &Limits) -> Result<(), GroupError> {
        let problem = if self.group.is_empty() {
            "the group id is empty"
        } else if !(1..=MEMBER_ID_CHARS_MAX).contains(&self.member.chars().count()) {
            "a member id has 1 to 36 characters"
        } else if self.rack.as_ref().is_some_and(String::is_empty) {
            "the rack id is empty; leave it out instead"
        } else if self.epoch == JOIN && self.topics.as_ref().is_none_or(Vec::is_empty) {
            "a member that joins must name its topics"
        } else if self.epoch < LEAVE {
            "the member epoch is below -1"
        } else if refuses(&limits::GROUP_MEMBER_BYTES, &self.group, "a subscription", self.bytes(), max.member_bytes) {
            return Err(GroupError::MemberTooLarge);
        } else {
            return Ok(());
        };
        Err(GroupError::InvalidRequest(problem))
    }

    /// Estimates how many bytes the group must keep of this heartbeat.
    pub(crate) fn bytes(&self) -> usize {
        let texts = self.rack.iter().chain(self.topics.iter().flatten());
        text_bytes(texts.chain([&self.member, &self.client_id, &self.client_host]))
    }
}

pub(super) fn text_bytes<'a>(texts: impl Iterator<Item = &'a String>) -> usize {
    texts.map(|text| text.len() + 8).sum()
}

/// The treatment of dead records without letters, in a reset or a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitingLetters {
    /// They make the request fail.
    Protect,
    /// An operator has agreed to lose them.
    GiveUp,
}

/// A share group for ShareGroupDescribe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub phase: Phase,
    pub epoch: i32,
    pub members: Vec<(String, ShareMember)>,
}

/// One partition of a WriteShareGroupState request.
#[derive(Clone, Debug, PartialEq)]
pub struct StateWrite {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    pub state_epoch: i32,
    pub sequence: u64,
    pub start: Offset,
    pub patch: Patch,
    /// The patch holds all changes since the write with this number.
    pub base_sequence: u64,
    pub extras: ShareExtras,
}
