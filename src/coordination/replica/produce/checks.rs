//! Checks a producer's bytes before they are appended.

use super::topic_rules::{ProduceRules, ScheduleRules};
use bytes::Bytes;
use highwater_records::batch::{BatchHeader, HEADER_BYTES};
use highwater_records::builder::RECORD_START_BYTES_MAX;
use highwater_records::compression::Compression;
use highwater_records::due::{DueError, due_ms};
use highwater_records::error::RecordError;
use highwater_records::inspect::{Inspected, REJECTED_MAX, RecordRules, Rejected, Rejection, inspect};
use highwater_records::record::Record;
use highwater_records::stream::{self, Memory, RecordStream};
use highwater_records::validate::ValidBatches;

/// A batch may grow to this many times `max.message.bytes` while it is read, and to [`GROWN_BYTES_MIN`] in any case.
const GROWTH_MAX: usize = 64;
const GROWN_BYTES_MIN: usize = 64 << 20;
/// The first version of Produce that may use zstd (KIP-110). Older consumers of the topic would not know it either.
const WITH_ZSTD: i16 = 7;

/// One partition's batches, ready to be appended, or why they are refused.
pub type Prepared = Result<ValidBatches, Refusal>;

/// The reason why a partition's batches are refused.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("zstd needs Produce version 7 or later")]
    Zstd,
    #[error("the request has {0} batches for one partition, and must have one")]
    Batches(usize),
    #[error("the batch has {size} bytes, but max.message.bytes of the topic is {limit}")]
    TooLarge { size: usize, limit: usize },
    #[error("the batches of this request are too large together once decompressed; send fewer in one request")]
    RequestTooLarge,
    #[error("the batch has a producer id that only brokers may use")]
    ReservedProducer,
    /// The topic refuses some records, and so the whole batch, as in Kafka. The answer names the records.
    #[error("the topic refuses the batch, because it has {}; the first is record {}: {}",
        highwater_text::words::counted(*.count as u64, "invalid record"), .first.index, .first.reason)]
    Rejected { count: usize, first: Rejected, records: Vec<Rejected> },
}

impl Refusal {
    /// Returns the refusal of a batch for these records, if there are any. `count` also covers those that are not
    /// listed.
    pub fn of_records(count: usize, records: Vec<Rejected>) -> Option<Refusal> {
        Some(Refusal::Rejected { count, first: records.first()?.clone(), records })
    }

    /// Returns the records that the topic refuses, with their places in the batch.
    pub fn rejected(&self) -> &[Rejected] {
        if let Refusal::Rejected { records, .. } = self { records } else { &[] }
    }
}

/// One partition's bytes in a produce request, with the rules of its topic.
#[derive(Clone)]
pub struct UncheckedRecords {
    pub version: i16,
    pub bytes: Bytes,
    pub rules: ProduceRules,
    pub now_ms: i64,
    /// The request came in on the replica listener.
    pub is_from_broker: bool,
}

impl UncheckedRecords {
    /// Checks the bytes. They are changed only if the topic's rules ask for it, or if the newest timestamp in the
    /// header is wrong.
    pub fn prepare(&self) -> Result<ValidBatches, Refusal> {
        self.prepare_within(self.decompressed_max())
    }

    /// Returns the most bytes that the batch may have once it is decompressed.
    pub fn decompressed_max(&self) -> usize {
        match self.rules.schedule {
            Some(schedule) if !schedule.takes_large_batches => GROWN_BYTES_MIN,
            _ => self.rules.batch_bytes_max.saturating_mul(GROWTH_MAX).max(GROWN_BYTES_MIN),
        }
    }

    /// Works like [`UncheckedRecords::prepare`], but reads at most `decompressed_max` bytes of a compressed batch.
    pub fn prepare_within(&self, decompressed_max: usize) -> Result<ValidBatches, Refusal> {
        let UncheckedRecords { version, bytes, rules, now_ms, is_from_broker } = self;
        let batches = ValidBatches::from_client(bytes.clone())?;
        // Only one batch is taken: an append answers with one offset, and a producer's sequence is judged by its
        // newest batch.
        if batches.batches.len() != 1 {
            return Err(Refusal::Batches(batches.batches.len()));
        }
        // The records of a transfer were checked when they entered the cluster. A refusal would stop it for ever.
        let is_transfer = batches.headers().any(|header| header.producer_id.is_of_transfer());
        if is_transfer {
            return if *is_from_broker {
                in_topics_codec(batches, rules, usize::MAX)
            } else {
                Err(Refusal::ReservedProducer)
            };
        }
        // Checked before anything is decompressed. The log checks the size again if the batch is compressed anew.
        let (size, limit) = (batches.largest_batch(), rules.batch_bytes_max);
        if size > limit {
            return Err(Refusal::TooLarge { size, limit });
        }
        for header in batches.headers() {
            if *version < WITH_ZSTD && header.compression()? == Compression::Zstd {
                return Err(Refusal::Zstd);
            }
        }
        let Inspected { max_timestamp_ms, rejected, rejected_count } =
            inspect(&batches.bytes, &record_rules(rules, *now_ms), decompressed_max)?;
        if let Some(refusal) = Refusal::of_records(rejected_count, rejected) {
            return Err(refusal);
        }
        if let Some(schedule) = &rules.schedule {
            stream::read(&batches.bytes, Memory::Uncounted, |records| self.check_due_times(records, schedule))?;
        }
        in_topics_codec(batches.with_max_timestamp(max_timestamp_ms)?, rules, decompressed_max)
    }

    fn check_due_times(&self, records: &mut RecordStream<'_>, schedule: &ScheduleRules) -> Result<(), Refusal> {
        let check = |record: &Record<'_>| {
            let timestamp_ms = if self.rules.is_append_time { self.now_ms } else { record.timestamp_ms };
            let delay_ms = due_ms(record, timestamp_ms)?.map_or(0, |due_ms| due_ms.saturating_sub(self.now_ms));
            let bytes = HEADER_BYTES + RECORD_START_BYTES_MAX + record.content().len();
            if delay_ms > schedule.delay_max_ms {
                Err(DueError::TooLate { delay_ms, max_ms: schedule.delay_max_ms })
            } else if bytes > schedule.target_batch_bytes_max {
                Err(DueError::TooLarge { bytes, max: schedule.target_batch_bytes_max })
            } else {
                Ok(())
            }
        };
        let (mut count, mut rejected) = (0, Vec::new());
        for index in 0.. {
            if records.advance()?.is_none() {
                break;
            }
            if let Err(error) = check(&records.record()?) {
                count += 1;
                rejected.extend((count <= REJECTED_MAX).then_some(Rejected { index, reason: Rejection::Due(error) }));
            }
        }
        Refusal::of_records(count, rejected).map_or(Ok(()), Err)
    }

    /// Estimates the highest cost of preparing, where each byte to decompress counts as one. Only the header is read,
    /// and it may lie.
    pub fn weight(&self) -> usize {
        let Ok(header) = BatchHeader::parse(&self.bytes) else { return 0 };
        let codec = header.compression().unwrap_or(Compression::None);
        let recoding = match self.rules.compression {
            Some(wanted) if wanted != codec => {
                let is_usual = self.rules.compression_level.is_none();
                self.bytes.len().saturating_mul(if is_usual { RECODING_WEIGHT } else { SLOW_RECODING_WEIGHT })
            }
            _ => 0,
        };
        let reading = match codec {
            // Reading the records' headers takes time, too. Only a walk would count them, so the size stands in for
            // them.
            Compression::None => {
                let records = usize::try_from(header.record_count).unwrap_or(0).min(self.bytes.len());
                records.max(self.bytes.len() / PLAIN_BYTES_WEIGHT)
            }
            _ => self.bytes.len(),
        };
        recoding.saturating_add(reading)
    }
}

/// This many bytes that need no decompressing count as one at least.
const PLAIN_BYTES_WEIGHT: usize = 128;
/// Compressing takes about this many times as long as decompressing.
const RECODING_WEIGHT: usize = 8;
/// The same at the highest levels of `compression.zstd.level` and its like.
const SLOW_RECODING_WEIGHT: usize = 1_000;

fn in_topics_codec(batches: ValidBatches, rules: &ProduceRules, decompressed_max: usize) -> Prepared {
    match rules.compression {
        Some(codec) => Ok(batches.recompressed(codec, rules.compression_level, decompressed_max)?),
        None => Ok(batches),
    }
}

fn record_rules(rules: &ProduceRules, now_ms: i64) -> RecordRules {
    let (oldest_ms, newest_ms) = if rules.is_append_time {
        (i64::MIN, i64::MAX)
    } else {
        (now_ms.saturating_sub(rules.timestamp_before_max_ms), now_ms.saturating_add(rules.timestamp_after_max_ms))
    };
    RecordRules { keys_required: rules.keys_required, oldest_ms, newest_ms }
}
