//! Reads a partition and its source as a read_committed consumer does, and compares their live keys.

use super::table::{KeyTable, KeyTally, Side};
use crate::memory;
use crate::records::batches;
use crate::records::context::CopyContext;
use crate::records::copy::PartitionCopy;
use crate::source::client::Source;
use crate::source::metadata::SourceMetadata;
use crate::source::offsets::OffsetQuery;
use bytes::Bytes;
use highwater_ids::{Offset, ProducerId};
use highwater_metadata::image::Image;
use highwater_metadata::mirror_change::LeaderReport;
use highwater_platform::{clock, threads};
use highwater_replica::partition::Partition;
use highwater_replica::request::{OffsetSpec, ReadRequest};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, sleep_until};

/// How often a reading goes on to the log's new end. Newer records may have replaced some of those that it was to read.
const ENDS_MAX: usize = 3;
const EMPTY_PAUSE: Duration = Duration::from_millis(200);
const STALL_MAX: Duration = Duration::from_secs(30);

struct Comparison<'a> {
    context: &'a CopyContext,
    copy: &'a PartitionCopy,
    partition: Arc<Partition>,
    source: Source,
    metadata: SourceMetadata,
    read_bytes: usize,
}

struct CommittedRead {
    bytes: Bytes,
    aborted: Vec<(Offset, ProducerId)>,
    /// The log has no records from the offset of the read up to here, if `bytes` is empty.
    stable_end: Offset,
}

impl PartitionCopy {
    /// Returns true if a comparison is due. The caller must then run [`PartitionCopy::compare_keys`].
    pub(crate) fn begin_key_comparison(&self, context: &CopyContext, image: &Image, only_urgent: bool) -> bool {
        let is_in_doubt = self.keys.lock().is_in_doubt();
        let can_prove = is_in_doubt && self.may_be_marked(image) && self.meter.lock().is_complete();
        let stable_end = can_prove.then(|| self.leader(context)).flatten().map(|(_, status)| status.last_stable);
        self.keys.lock().begin(stable_end, only_urgent, clock::now())
    }

    /// Compares the keys. A difference marks the topic, which then cannot be promoted.
    pub(crate) async fn compare_keys(self: Arc<Self>, context: Arc<CopyContext>) {
        let outcome = compare(&context, &self).await;
        if let Ok((_, KeyTally { stale, missing, first_difference: Some(_), .. })) = outcome
            && self.may_be_marked(&context.quorum.image())
        {
            let (topic, partition) = (&*self.topic, self.id.partition);
            logging::warn!(
                topic,
                partition,
                stale,
                missing,
                "a mirror has other keys than its source; see `highwater mirror status`"
            );
            let copy = self.clone();
            let mark = move || {
                copy.cursor.lock().finding.get_or_insert(LeaderReport::MissedTombstones);
            };
            // If the node is stopping, the next leader compares again.
            let _marked = threads::spawn_blocking(mark).await;
        }
        self.keys.lock().finish(outcome, clock::now());
        context.findings.notify_one();
    }

    fn may_be_marked(&self, image: &Image) -> bool {
        let is_marked = image.mirrors.topics.get(&self.id.topic).is_none_or(|topic| topic.needs_new_copy);
        !is_marked && self.is_active(image) && self.meter.lock().is_compared
    }
}

/// Returns the end of the compared records, and their tally.
async fn compare(context: &CopyContext, copy: &PartitionCopy) -> Result<(Offset, KeyTally), String> {
    let image = context.quorum.image();
    let topic = image.mirrors.topics.get(&copy.id.topic).ok_or("the topic was deleted")?;
    let link = topic.link.as_ref().and_then(|name| image.mirrors.links.get(name)).ok_or("the link was deleted")?;
    let (partition, _) = copy.leader(context).ok_or("the partition's leader has changed")?;
    let source = context.source(link);
    let metadata = source.metadata(Some(&[copy.topic.to_string()])).await.map_err(text)?;
    if metadata.topics.get(&*copy.topic).is_some_and(|theirs| !theirs.may_have_id(topic.source_topic_id)) {
        return Err("the source has deleted the topic".into());
    }
    let (read_memory, (keys_max, _table_memory)) = (memory::for_read(), memory::for_key_table());
    let comparison = Comparison { context, copy, partition, source, metadata, read_bytes: read_memory.bytes() };
    let seal = image.mirrors.partition(copy.id).filter(|it| it.is_writable).and_then(|it| it.seal);
    let end = comparison.stable_end(Side::Copy).await?;
    let end = seal.map_or(end, |seal| seal.end.min(end));

    let (mut tally, mut next_hash) = (KeyTally::default(), Some(0));
    while let Some(first_hash) = next_hash {
        let mut table = comparison.read_both(KeyTable::new(first_hash, keys_max)).await?;
        let start = comparison.ask(OffsetQuery::Start).await?;
        if let Some(suspects) = table.suspects(&(start..end), &mut tally) {
            table = comparison.read_both(table).await?;
            table.confirm(&suspects, &(comparison.ask(OffsetQuery::Start).await?..end), &mut tally);
        }
        next_hash = table.next_hash();
    }
    Ok((end, tally))
}

impl Comparison<'_> {
    async fn read_both(&self, mut table: KeyTable) -> Result<KeyTable, String> {
        for side in [Side::Copy, Side::Source] {
            let mut offset = match side {
                Side::Copy => self.partition.status().log_start,
                Side::Source => self.ask(OffsetQuery::Start).await?,
            };
            for _ in 0..ENDS_MAX {
                let end = self.stable_end(side).await?;
                if offset >= end {
                    break;
                }
                (table, offset) = self.read_up_to(side, table, offset, end).await?;
            }
        }
        Ok(table)
    }

    async fn read_up_to(
        &self,
        side: Side,
        mut table: KeyTable,
        mut offset: Offset,
        end: Offset,
    ) -> Result<(KeyTable, Offset), String> {
        let mut progressed_at = clock::now();
        while offset < end {
            let CommittedRead { bytes, aborted, stable_end } = match side {
                Side::Copy => self.read_copy(offset).await?,
                Side::Source => self.read_source(offset).await?,
            };
            let add = move || {
                let Some(read) = batches::whole_batches(bytes).map_err(text)? else { return Ok((table, stable_end)) };
                table.add(side, &read, aborted).map_err(text)?;
                let reached = read.batches.last().map_or(offset, |batch| batch.header.end_offset());
                Ok::<_, String>((table, reached))
            };
            let reached;
            (table, reached) = threads::spawn_blocking(add).await.map_err(text)??;
            if reached > offset {
                (offset, progressed_at) = (reached, clock::now());
            } else if clock::now().duration_since(progressed_at) > STALL_MAX {
                return Err(format!("no records came from offset {offset} on"));
            } else {
                sleep(EMPTY_PAUSE).await;
            }
        }
        Ok((table, offset))
    }

    async fn read_copy(&self, offset: Offset) -> Result<CommittedRead, String> {
        let request = ReadRequest {
            offset,
            max_bytes: self.read_bytes,
            at_least_one: true,
            current_leader_epoch: self.copy.epoch,
            read_committed: true,
            any_replica: false,
            follower: None,
        };
        let partition = self.partition.clone();
        let read = threads::spawn_blocking(move || partition.read(&request)).await.map_err(text)?.map_err(text)?;
        let aborted = read.chunk.aborted.iter().map(|it| (it.first_offset, it.producer)).collect();
        Ok(CommittedRead { bytes: read.chunk.bytes, aborted, stable_end: read.last_stable })
    }

    /// Obeys the link's throttle, unless a command waits.
    async fn read_source(&self, offset: Offset) -> Result<CommittedRead, String> {
        self.copy.leader(self.context).ok_or("the partition's leader has changed")?;
        let (mut max_bytes, is_throttled) = (self.read_bytes, !self.copy.keys.lock().is_urgent());
        if is_throttled {
            max_bytes = loop {
                match self.context.allowance() {
                    Ok(allowed) => break allowed.min(self.read_bytes),
                    Err(later) => sleep_until(later.into()).await,
                }
            };
        }
        let asked = (&*self.copy.topic, self.copy.id.partition);
        let fetched = self.source.fetch(&self.metadata, asked, offset, max_bytes as i32, true).await;
        let (data, was_held_back) = fetched.map_err(text)?;
        let bytes = data.records.unwrap_or_default();
        if is_throttled {
            self.context.note_fetched(bytes.len());
        }
        let aborted = data.aborted_transactions.unwrap_or_default();
        let aborted = aborted.iter().map(|it| (Offset(it.first_offset), ProducerId(it.producer_id.0))).collect();
        let stable_end = if was_held_back || !bytes.is_empty() { offset } else { Offset(data.last_stable_offset) };
        Ok(CommittedRead { bytes, aborted, stable_end })
    }

    async fn stable_end(&self, side: Side) -> Result<Offset, String> {
        match side {
            Side::Source => self.ask(OffsetQuery::StableEnd).await,
            Side::Copy => {
                let found = self.partition.find_offset(OffsetSpec::Latest, true, self.copy.epoch).map_err(text)?;
                Ok(found.ok_or("the partition has no end yet")?.offset)
            }
        }
    }

    async fn ask(&self, query: OffsetQuery) -> Result<Offset, String> {
        let asked = [(self.copy.topic.to_string(), self.copy.id.partition)];
        let found = self.source.offsets(&self.metadata, &asked, query).await.pop();
        found.ok_or("the source named no offset")?.map_err(text)
    }
}

fn text(error: impl Display) -> String {
    error.to_string()
}
