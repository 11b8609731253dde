//! How far a link has copied one partition.

use highwater_ids::{Offset, TopicPartition};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq)]
pub struct PartitionProgress {
    pub link: String,
    pub topic: Arc<str>,
    pub id: TopicPartition,
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// The source's high watermark, as this leader saw it last.
    pub source_end: Option<Offset>,
    /// Offsets that the source has and the high watermark here lacks. Zero once the partition takes writes.
    pub lag_records: Option<u64>,
    /// The age of the newest state of the source that this copy is known to hold. It grows while the link is cut.
    pub lag_ms: Option<u64>,
    /// How long this broker has led the partition. While `lag_ms` is unknown, the lag is at least this long.
    pub led_ms: u64,
    /// The link fetches the partition, and its last fetch has succeeded.
    pub is_copying: bool,
    /// Averages over the last seconds.
    pub bytes_per_second: f64,
    pub records_per_second: f64,
    /// Totals of this leadership.
    pub copied_bytes: u64,
    pub copied_records: u64,
    /// When the source last responded, in milliseconds since 1970.
    pub last_contact_ms: Option<i64>,
    pub error: Option<String>,
    /// Offsets that the source has behind the end of a promoted partition.
    pub later_writes: u64,
}
