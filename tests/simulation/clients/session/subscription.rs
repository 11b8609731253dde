//! One partition in a fetch session: what the broker has told of it, and whether that is all it should have told.

use crate::clients::batches::{self, Record};
use crate::clients::client::Leader;
use crate::report;
use highwater_records::batch;
use kafka_protocol::messages::fetch_response::PartitionData;
use std::fmt::Display;

/// A read from the disk may outlast one long wait, if the broker is paused meanwhile.
const FRUITLESS_WAITS_MAX: u32 = 1;

pub(super) struct Subscription {
    /// Names the client, the partition and the broker.
    pub name: String,
    pub leader: Leader,
    pub position: i64,
    pub bytes_max: i32,
    pub is_read_committed: bool,
    /// The end of the readable records, as the session last told it.
    pub told_end: Option<i64>,
    /// The long waits in a row that brought no records at all, although this partition had some.
    pub fruitless_waits: u32,
}

impl Subscription {
    /// Takes the partition's part of a response that has no error. The log must have no gaps.
    pub fn receive(&mut self, data: &PartitionData) -> Vec<Record> {
        let bytes = batches::bytes_of(data);
        if let Some(Ok(first)) = batch::batches(bytes).next() {
            let offsets = first.header.base_offset.0..first.header.end_offset().0;
            if !offsets.contains(&self.position) {
                self.fail("wrong records", format_args!("a first batch with the offsets {offsets:?}"));
            }
            if bytes.len() > first.size.max(self.bytes_max as usize) {
                self.fail("fetch too large", format_args!("{} bytes for a limit of {}", bytes.len(), self.bytes_max));
            }
        }
        self.told_end = Some(if self.is_read_committed { data.last_stable_offset } else { data.high_watermark });
        let name = || self.name.clone();
        let records = batches::decode(data, &mut self.position, self.is_read_committed, &name);
        records.into_iter().map(|(record, _)| record).collect()
    }

    pub fn has_unread_records(&self) -> bool {
        self.told_end.is_some_and(|end| self.position < end)
    }

    /// Fails the run unless the session has told an end, and one as high as `known_end`. The same leader has told that
    /// to ListOffsets, early enough for the last response.
    pub fn check_news(&self, known_end: Option<i64>) {
        if self.told_end.is_none() || self.told_end < known_end {
            self.fail("news withheld", format_args!("the end {:?}, and ListOffsets {known_end:?}", self.told_end));
        }
    }

    /// Notes a response without any records, after a long wait.
    pub fn note_fruitless_wait(&mut self, has_slow_disk: bool) {
        self.fruitless_waits = if self.has_unread_records() { self.fruitless_waits + 1 } else { 0 };
        if self.fruitless_waits > 0 && has_slow_disk {
            // Each read from that disk may take longer than the fetch wants to wait.
            report::excuse("a session waits for a slow disk");
            self.fruitless_waits = 0;
        } else if self.fruitless_waits > FRUITLESS_WAITS_MAX {
            self.fail("records withheld", format_args!("no records, and the end {:?}", self.told_end));
        }
    }

    pub fn fail(&self, invariant: &str, got: impl Display) -> ! {
        let Subscription { name, position, leader, .. } = self;
        report::fail(invariant, format_args!("{name} got {got}, at offset {position} in epoch {}", leader.epoch))
    }
}
