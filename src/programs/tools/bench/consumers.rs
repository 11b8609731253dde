//! The consumers of a run: a connection and a task for each partition. They count batches by their headers.

use super::batches::Stamps;
use super::tally::{Counts, Tally};
use super::workload::Limits;
use anyhow::bail;
use bytes::Bytes;
use highwater_client::consumer::{Start, start_offset};
use highwater_client::errors::{self, Reaction};
use highwater_client::leader::Leader;
use highwater_client::messages::fetched_one;
use highwater_platform::clock;
use highwater_records::batch;
use highwater_records::error::RecordError;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::sleep_until;

const FETCH_VERSION: i16 = 12;
/// The default of Java's client and of librdkafka.
const FETCH_BYTES_MAX: i32 = 1 << 20;
const NO_EPOCH: i32 = -1;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The records that consumers count, and the latency that they measure.
#[derive(Clone, Copy)]
pub(crate) enum Counting {
    /// All records, with their size in the log. The latency is the time of a fetch.
    All,
    /// The records of this run, with the size of their values. The latency begins when a batch was due.
    Stamped { stamps: Stamps, record_size: u32 },
}

/// Dropping the consumers closes their connections.
pub(crate) struct Consumers {
    tally: Arc<Mutex<Tally>>,
    tasks: JoinSet<anyhow::Result<()>>,
}

struct PartitionReader {
    leader: Leader,
    /// The offsets that are still to be read.
    offsets: Range<i64>,
    counting: Counting,
    begin: Instant,
    limits: Limits,
    tally: Arc<Mutex<Tally>>,
}

impl Consumers {
    /// Starts to read these offsets from each leader.
    pub(crate) fn start(
        partitions: Vec<(Leader, Range<i64>)>,
        counting: Counting,
        begin: Instant,
        limits: Limits,
    ) -> Consumers {
        let (tally, mut tasks) = (Arc::new(Mutex::new(Tally::new(begin, limits))), JoinSet::new());
        for (leader, offsets) in partitions {
            tasks.spawn(PartitionReader { leader, offsets, counting, begin, limits, tally: tally.clone() }.run());
        }
        Consumers { tally, tasks }
    }

    pub(crate) fn with_tally<T>(&self, read: impl FnOnce(&mut Tally) -> T) -> T {
        read(&mut self.tally.lock())
    }

    /// Returns whether all offsets are read. Fails after an error that will not pass.
    pub(crate) fn is_done(&mut self) -> anyhow::Result<bool> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended??;
        }
        Ok(self.tasks.is_empty())
    }
}

impl PartitionReader {
    async fn run(mut self) -> anyhow::Result<()> {
        while !self.offsets.is_empty() {
            let read = self.tally.lock().total.records;
            if self.limits.records.is_some_and(|limit| read >= limit) {
                break;
            }
            if let Some(rate) = self.limits.rate {
                let due = self.begin + Duration::from_secs_f64(read as f64 / rate as f64);
                if due > clock::now() {
                    // Other partitions may read meanwhile, so look again afterwards.
                    sleep_until(due.into()).await;
                    continue;
                }
            }
            let asked_at = clock::now();
            if let Some(bytes) = self.fetch().await? {
                self.count(&bytes, asked_at)?;
            }
        }
        Ok(())
    }

    /// Fetches once. Returns `None` after an error that may pass.
    async fn fetch(&mut self) -> anyhow::Result<Option<Bytes>> {
        let request = self.leader.fetch_request(NO_EPOCH, self.offsets.start, FETCH_BYTES_MAX);
        let Ok(response) = self.leader.call(FETCH_VERSION, &request, CALL_TIMEOUT).await else {
            self.tally.lock().count_errors("fetch: no response from the leader", 1);
            return self.leader.metadata.check_login().map(|()| None);
        };
        let (code, data) = fetched_one(response);
        if code == 0 {
            return Ok(data.and_then(|data| data.records));
        }
        let (name, partition) = (errors::code_name(code), self.leader.partition);
        self.tally.lock().count_errors(&format!("fetch: {name}"), 1);
        self.leader.refresh_metadata().await;
        match errors::reaction(code) {
            Reaction::Final => bail!("cannot read partition {partition}: {name}"),
            Reaction::OutOfRange => {
                // Retention has overtaken this consumer, or a new leader has a shorter log.
                let first = start_offset(&self.leader.metadata, partition, Start::Earliest, CALL_TIMEOUT).await?;
                let end = start_offset(&self.leader.metadata, partition, Start::Latest, CALL_TIMEOUT).await?;
                self.offsets.start = self.offsets.start.min(end).max(first);
            }
            Reaction::Done | Reaction::AskMetadata | Reaction::Retry => {}
        }
        Ok(None)
    }

    fn count(&mut self, bytes: &[u8], asked_at: Instant) -> anyhow::Result<()> {
        let (now, mut tally) = (clock::now(), self.tally.lock());
        let mut counts = Counts { requests: 1, ..Counts::default() };
        for (index, found) in batch::batches(bytes).enumerate() {
            let batch = match found {
                Ok(batch) => batch,
                // A broker may cut the last batch off. The next fetch returns it whole.
                Err(RecordError::TooShort(_) | RecordError::BadLength { .. }) if index > 0 => break,
                Err(error) => bail!("cannot read the records of partition {}: {error}", self.leader.partition),
            };
            self.offsets.start = self.offsets.start.max(batch.header.end_offset().0);
            let records = u64::try_from(batch.header.record_count).unwrap_or(0);
            counts.bytes += match self.counting {
                _ if batch.header.is_control() => continue,
                Counting::All => batch.size as u64,
                Counting::Stamped { stamps, record_size } => {
                    let Some(due) = stamps.read(batch.of(bytes)) else { continue };
                    tally.time(due, now);
                    records * u64::from(record_size)
                }
            };
            counts.records += records;
        }
        if counts.records > 0 {
            tally.count(now, counts);
            if matches!(self.counting, Counting::All) {
                tally.time(asked_at, now);
            }
        }
        Ok(())
    }
}
