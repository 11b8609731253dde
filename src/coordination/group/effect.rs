//! The effects that a group's state machine returns, and the numbers by which its runtime refers to requests and
//! writes.

use super::classic::requests::{Joined, Synced};
use super::consumer::requests::HeartbeatAnswer;
use super::error::GroupError;
use super::streams::requests::HeartbeatResponse;
use highwater_metadata::group_change::GroupWrite;

/// An action that the runtime must perform after an event.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Effect {
    Joined(Ticket, Result<Joined, GroupError>),
    Synced(Ticket, Result<Synced, GroupError>),
    /// The answer to a heartbeat of the consumer protocol.
    HeartbeatAnswered(Ticket, Result<HeartbeatAnswer, GroupError>),
    /// Commits the write through Raft; the runtime reports the outcome to `Machine::committed`. A newer attempt
    /// contains everything of an older one, and replaces it if the older one has not been sent.
    Commit {
        attempt: Attempt,
        write: GroupWrite,
    },
    /// The response to a heartbeat of a streams group.
    StreamsAnswered(Ticket, Result<HeartbeatResponse, GroupError>),
    /// The group has been empty for long. It is removed if it has no offsets.
    LongEmpty,
}

/// A request that waits for its response.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Request {
    /// A heartbeat of a consumer group or a share group.
    Heartbeat(Ticket),
    Join(Ticket),
    StreamsHeartbeat(Ticket),
}

impl Request {
    pub(crate) fn ticket(self) -> Ticket {
        let (Request::Heartbeat(ticket) | Request::Join(ticket) | Request::StreamsHeartbeat(ticket)) = self;
        ticket
    }

    pub(crate) fn refusal(self, why: GroupError) -> Effect {
        match self {
            Request::Heartbeat(ticket) => Effect::HeartbeatAnswered(ticket, Err(why)),
            Request::Join(ticket) => Effect::Joined(ticket, Err(why)),
            Request::StreamsHeartbeat(ticket) => Effect::StreamsAnswered(ticket, Err(why)),
        }
    }
}

/// Identifies a parked request; the runtime keeps the channel for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(pub u64);

/// The number of a group's write, counted from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attempt(pub u64);
