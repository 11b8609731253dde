//! The retention of a tiered topic: which records it protects, and that all others go in the end.

use super::ledger::Sent;
use super::site::{Partition, Site};
use super::{readers, stored};
use crate::clients::client::Client;
use crate::clients::reader::{LATEST, Reader};
use crate::machine::host::{FIRST_WALL_MS, Host};
use crate::machine::{bucket, now_ms};
use crate::report;
use std::rc::Rc;
use std::time::Duration;

/// The hosts' clocks and the true time are read in whole milliseconds.
const ROUNDING_MS: i64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    Millis(i64),
    /// More than one round of a producer, so that no batch is deleted while it is in flight.
    Bytes(u64),
}

pub const RETENTIONS: [Retention; 4] =
    [Retention::Millis(1_500), Retention::Millis(6_000), Retention::Bytes(8_000), Retention::Bytes(16_000)];

impl Retention {
    pub fn config(self) -> (&'static str, String) {
        match self {
            Retention::Millis(ms) => ("retention.ms", ms.to_string()),
            Retention::Bytes(bytes) => ("retention.bytes", bytes.to_string()),
        }
    }

    /// Whether a leader may have found the record expired. `bytes_sent` counts all batches of the partition.
    pub fn may_delete(self, record: &Sent, bytes_sent: u64) -> bool {
        match self {
            Retention::Millis(ms) => {
                let sent_ms = record.timestamp_ms - FIRST_WALL_MS;
                let leads = Host::all().flat_map(|host| host.leads_ms(Duration::from_millis(sent_ms.unsigned_abs())));
                i64::from(now_ms()) + leads.fold(0, i64::max) + ROUNDING_MS - sent_ms > ms
            }
            Retention::Bytes(bytes) => bytes_sent - record.bytes_until >= bytes,
        }
    }
}

/// Succeeds once retention has deleted all that it may, in a partition that is uploaded and gets no more records.
pub async fn check_complete(site: &Site, client: &Rc<Client>, partition: &Partition) -> Result<(), String> {
    let Some(retention) = partition.ledger.borrow().retention else { return Ok(()) };
    let reader = Reader::new(client, &partition.topic, partition.id.partition, 0);
    let start = readers::log_start(&reader, partition).await.map_err(|failure| failure.to_string())?;
    let is_complete = match retention {
        Retention::Millis(_) => start == reader.offset_at(LATEST).await,
        Retention::Bytes(bytes) => bucket::of(&site.url, |bucket| {
            let entry = stored::newest_checkpoint(bucket).and_then(|(_, newest)| stored::entry_in(&newest, partition));
            let segments = entry.and_then(|entry| stored::segments(bucket, partition, &entry).ok());
            let kept = segments.map(|all| all.into_iter().filter(|segment| segment.end.0 > start));
            kept.is_some_and(|kept| kept.skip(1).map(|segment| segment.bytes).sum::<u64>() < bytes)
        }),
    };
    if !is_complete {
        return Err(format!("{} starts at {start}, despite {retention:?}", partition.name()));
    }
    partition.ledger.borrow_mut().purged = start;
    report::count("offsets deleted by retention in the bucket", start as usize);
    Ok(())
}
