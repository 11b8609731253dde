//! Fetches the records that letters name.

use super::letter::Original;
use anyhow::{bail, ensure};
use highwater_client::consumer::{Fetched, OutOfRange, Start, fetch, start_offset};
use highwater_client::leader::Leader;
use highwater_client::metadata::Metadata;
use std::time::Duration;
use tokio::time::Instant;

/// Dead records are mostly far apart, so large fetches would be wasted.
const FETCH_BYTES_MAX: i32 = 256 << 10;
pub(super) const LETTERS_FETCH_BYTES: i32 = 4 << 20;
const FETCH_DEADLINE: Duration = Duration::from_secs(30);

/// Looks up offsets of one partition. Ascending neighbours share a fetch.
pub(crate) struct Originals {
    leader: Leader,
    fetched: Option<Fetched>,
    /// The offset at which `fetched` begins.
    from: i64,
}

impl Originals {
    pub(crate) fn new(metadata: &Metadata, partition: usize) -> Originals {
        Originals { leader: Leader::new(metadata.clone(), partition), fetched: None, from: 0 }
    }

    pub(crate) async fn find(&mut self, offset: i64) -> anyhow::Result<Original<'_>> {
        if self.fetched.as_ref().is_none_or(|fetched| !(self.from..fetched.next).contains(&offset)) {
            self.from = offset;
            self.fetched = match fetch_patiently(&mut self.leader, offset, FETCH_BYTES_MAX).await {
                Err(error) if error.is::<OutOfRange>() => None,
                fetched => Some(fetched?),
            };
        }
        let Some(fetched) = self.fetched.as_ref().filter(|fetched| offset < fetched.high_watermark) else {
            return Ok(Original::Deleted);
        };
        ensure!(
            offset < fetched.last_stable,
            "offset {offset} of {}-{} waits for an open transaction; see `highwater txn list`",
            self.leader.metadata.topic,
            self.leader.partition
        );
        let found = fetched.records.binary_search_by_key(&offset, |record| record.offset);
        Ok(found.map_or(Original::Withdrawn, |index| Original::Found(&fetched.records[index])))
    }
}

/// Repeats a fetch until it brings batches, or until `position` is no longer below the last stable offset.
pub(crate) async fn fetch_patiently(leader: &mut Leader, position: i64, bytes_max: i32) -> anyhow::Result<Fetched> {
    let until = Instant::now() + FETCH_DEADLINE;
    let mut is_end_certain = false;
    while Instant::now() < until {
        let Some(fetched) = fetch(leader, position, bytes_max).await? else { continue };
        let is_at_end = position >= fetched.last_stable;
        // A fetch of tiered records is empty until the broker has downloaded them.
        if fetched.next > position || (is_at_end && is_end_certain) {
            return Ok(fetched);
        }
        if is_at_end {
            // The high watermark of a new leader may be too low. ListOffsets waits until it has caught up.
            start_offset(&leader.metadata, leader.partition, Start::Latest, FETCH_DEADLINE).await?;
            is_end_certain = true;
        }
    }
    bail!("cannot read offset {position} of {}-{} within {FETCH_DEADLINE:?}", leader.metadata.topic, leader.partition)
}
