//! The configs of one log. The replica room makes them from the topic's configs.

/// The topic's configs that concern its log. Times are in milliseconds and sizes in bytes; −1 means no limit.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    pub segment_bytes: u64,
    pub segment_ms: i64,
    /// The most by which a segment is rolled earlier than `segment_ms`.
    pub segment_jitter_ms: i64,
    /// Size of an index at which the segment is rolled.
    pub segment_index_bytes: u64,
    /// Disk space is reserved for a whole segment at once.
    pub preallocate: bool,
    /// The most records, and the longest time, that a page-cache topic leaves unsynced.
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub retention_bytes: i64,
    pub retention_ms: i64,
    /// A segment is at least as old as its last write, whatever its timestamps say. Set where `retention_ms` removes
    /// only a copy, so that a record from the future cannot fill the disk.
    pub ages_from_write: bool,
    /// The log keeps only the newest record of each key. Retention looks at `delete` alone.
    pub compact: bool,
    pub delete: bool,
    /// Records younger than this are not compacted.
    pub min_compaction_lag_ms: i64,
    /// A log with an older record that was not compacted is due, however little of it is dirty.
    pub max_compaction_lag_ms: i64,
    /// Dirty share of the log, from 0 to 1, above which it is due.
    pub min_cleanable_dirty_ratio: f64,
    /// How long tombstones are kept after the first pass that sees them.
    pub delete_retention_ms: i64,
    pub index_interval_bytes: u32,
    pub max_message_bytes: u32,
    pub log_append_time: bool,
    pub producer_id_expiration_ms: i64,
    /// The most producers that the log remembers. Half of them may have an open transaction.
    pub producers_max: usize,
    /// Rows in one file of the index of aborted transactions.
    pub aborted_block_rows: usize,
}

/// The way on which appended bytes reach their segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritePath {
    /// The append writes them to the page cache, so they survive the end of the process at once.
    PageCache,
    /// They stay in memory until a flush has made them durable or written them. Only for records that nobody relies on
    /// before that flush.
    Deferred,
    /// As `Deferred`, but large writes go past the page cache. For a replica that nobody reads.
    Direct,
}
