//! The history of the share group: each delivery of a record to a worker, and the logs that were found at the end.

use super::Value;
use std::collections::BTreeMap;

/// The group's `share.record.lock.duration.ms`.
pub const LOCK_MS: u32 = 3_000;
/// The group's `share.delivery.count.limit`.
pub const DELIVERIES_MAX: i16 = 5;

/// A partition of the queue, and an offset in it.
pub type Position = (i32, i64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Accept,
    Release,
    Reject,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckOutcome {
    /// No response came, or an error after which the acknowledgement may still count.
    Unknown,
    /// The worker did not hold the record any more.
    Refused,
    /// The response came at this time.
    Confirmed(u32),
}

#[derive(Clone, Copy, Debug)]
pub struct Ack {
    pub decision: Decision,
    pub sent_ms: u32,
    pub outcome: AckOutcome,
}

#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub worker: u16,
    pub position: Position,
    /// `None` if the response lacked the record, or had bytes that no producer sent.
    pub value: Option<Value>,
    pub count: i16,
    /// The leader locked the record between these two times.
    pub asked_ms: u32,
    pub received_ms: u32,
    /// `None` if the worker died first.
    pub ack: Option<Ack>,
    /// The leader epoch, if that, the session and the membership all lasted from the fetch to the acknowledgement.
    pub leader_epoch: Option<i32>,
}

#[derive(Clone, Debug, Default)]
pub struct QueueHistory {
    pub deliveries: Vec<Delivery>,
    /// All records of the queue at the end.
    pub records: BTreeMap<Position, Option<Value>>,
    /// The values in the dead-letter topic at the end.
    pub dead_letters: Vec<Option<Value>>,
    /// The group's start offset in each partition at the end.
    pub starts: BTreeMap<i32, i64>,
}

impl std::fmt::Display for Delivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Delivery { worker, position: (partition, offset), count, asked_ms, received_ms, .. } = self;
        write!(f, "queue-{partition} offset {offset} to worker-{worker}, count {count}, ")?;
        write!(f, "fetched from {asked_ms} to {received_ms} ms")?;
        if let Some(epoch) = self.leader_epoch {
            write!(f, " in leader epoch {epoch}")?;
        }
        match self.ack {
            Some(Ack { decision, sent_ms, outcome }) => write!(f, ", {decision:?} at {sent_ms} ms: {outcome:?}"),
            None => write!(f, ", not acknowledged"),
        }
    }
}
