//! The traces that old releases have left in log directories, and the places that cope with them.
//!
//! | release | trace | reader |
//! |---|---|---|
//! | 0.1 | The data directory has no list of log directories, and holds all replicas itself. | `disk/folder_set/opening.rs` |
//! | 0.1 | A run after a rollback ignored the journal, which is then older than the logs. | `disk/journal/replay.rs` |
//! | 0.2 | A journal file lacks the copy of its header. | `disk/journal/file.rs` |
//! | 0.2 | Compaction skipped large batches. | [`SKIPPED_ABOVE_BYTES`] |
//!
//! Text files without a checksum are read by `partition/checksum_line.rs` and `partition/epochs.rs`.

/// Release 0.2 skipped batches that expand beyond this size, and still counted their part of the log as clean. So the
/// first pass after a log is opened searches the clean part for such a batch, and compacts again from there.
pub(crate) const SKIPPED_ABOVE_BYTES: usize = 64 << 20;
