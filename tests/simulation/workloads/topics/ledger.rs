//! The records that were written under one topic name, by topic id and partition.

use crate::machine;
use crate::report;
use chaos_checker::history::Value;
use highwater_proto::admin::DescribeTopicResponse;
use std::collections::BTreeMap;
use std::time::Duration;
use uuid::Uuid;

/// A topic id and a partition.
pub type LogId = (Uuid, i32);

#[derive(Default)]
pub struct Ledger {
    /// The sends by the sequence of their values. Each is a batch of one record.
    pub sends: Vec<Send>,
    logs: BTreeMap<LogId, Log>,
}

pub struct Send {
    pub log: LogId,
    pub at: Duration,
    pub bytes: usize,
}

#[derive(Default)]
pub struct Log {
    /// The values that an acknowledgement or a reader has shown, by offset.
    pub records: BTreeMap<i64, Value>,
    pub purged: Option<Purged>,
}

/// The claim of a purge: from this leader epoch on, no record below `start` can be read.
#[derive(Clone, Copy, Debug)]
pub struct Purged {
    pub start: i64,
    pub epoch: i32,
}

impl Ledger {
    pub fn log(&mut self, id: LogId) -> &mut Log {
        self.logs.entry(id).or_default()
    }

    pub fn next_value(&self) -> Value {
        Value::new(0, self.sends.len() as u64)
    }

    pub fn note_send(&mut self, log: LogId, bytes: usize) {
        self.sends.push(Send { log, at: machine::now(), bytes });
    }

    /// Notes a record that was acknowledged or read. It must have been sent to this very topic.
    pub fn note_record(&mut self, log: LogId, offset: i64, value: Option<Value>) {
        let sent_to = value.and_then(|value| self.sends.get(value.sequence() as usize)).map(|send| send.log);
        let Some(value) = value.filter(|_| sent_to == Some(log)) else {
            report::fail("record of another topic", format_args!("{log:?}@{offset} has {value:?}, sent to {sent_to:?}"))
        };
        if let Some(other) = self.log(log).records.insert(offset, value).filter(|other| *other != value) {
            report::fail("inconsistent offset", format_args!("{log:?}@{offset} is {value}, and was {other} before"));
        }
    }
}

impl Log {
    /// Returns the offset behind the last record that a client has seen.
    pub fn end(&self) -> i64 {
        self.records.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }
}

pub fn log_id(topic: &DescribeTopicResponse, partition: i32) -> LogId {
    (Uuid::parse_str(&topic.id).expect("a topic's id is a UUID"), partition)
}
