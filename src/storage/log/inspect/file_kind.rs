//! Tells by its name what a file of a log holds.

use super::error::InspectError;
use crate::damage::DAMAGE_FILE;
use crate::disk::folder::high_watermarks;
use crate::disk::folder::remover::DELETED_SUFFIX;
use crate::disk::journal;
use crate::partition::checkpoint::{CHECKPOINT_FILE, EPOCH_FILE};
use crate::partition::compaction::state::COMPACTION_FILE;
use crate::partition::compaction::swap::SWAP_FILE;
use crate::partition::recovery_point::file::RECOVERY_POINT_FILE;
use crate::segment::parse_file_name;
use highwater_ids::Offset;
use highwater_platform::disk::TEMPORARY_SUFFIX;
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Segment,
    OffsetIndex,
    TimeIndex,
    ProducerSnapshot,
    AbortedTransactions,
    Epochs,
    Checkpoint,
    RecoveryPoint,
    Compaction,
    Swap,
    DamageNote,
    HighWatermarks,
    Journal,
}

const EXTENSIONS: [(&str, FileKind); 5] = [
    (".log", FileKind::Segment),
    (".index", FileKind::OffsetIndex),
    (".timeindex", FileKind::TimeIndex),
    (".snapshot", FileKind::ProducerSnapshot),
    (".aborted", FileKind::AbortedTransactions),
];

const NAMES: [(&str, FileKind); 9] = [
    (EPOCH_FILE, FileKind::Epochs),
    (CHECKPOINT_FILE, FileKind::Checkpoint),
    (RECOVERY_POINT_FILE, FileKind::RecoveryPoint),
    (COMPACTION_FILE, FileKind::Compaction),
    (SWAP_FILE, FileKind::Swap),
    (DAMAGE_FILE, FileKind::DamageNote),
    (high_watermarks::FILE_NAME, FileKind::HighWatermarks),
    (journal::file::FILE_NAMES[0], FileKind::Journal),
    (journal::file::FILE_NAMES[1], FileKind::Journal),
];

const OF_KAFKA: [&str; 6] = [
    "partition.metadata",
    "meta.properties",
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "cleaner-offset-checkpoint",
];
/// Kafka's index of aborted transactions.
const OF_KAFKA_EXTENSION: &str = ".txnindex";

/// A file's name, as far as it says what the file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileName {
    pub kind: FileKind,
    /// The offset at which a segment or its index begins, and to which a producer snapshot leads. `None` if somebody
    /// has renamed the file.
    pub base: Option<Offset>,
    /// The file is being made or removed, and is not part of the log.
    pub is_leftover: bool,
}

impl FileName {
    pub fn of(path: &Path) -> Result<FileName, InspectError> {
        let full = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let name = without_leftover_suffixes(full);
        let is_leftover = name != full;
        if let Some((_, kind)) = NAMES.iter().find(|(known, _)| *known == name) {
            return Ok(FileName { kind: *kind, base: None, is_leftover });
        }
        if let Some((_, kind)) = EXTENSIONS.iter().find(|(extension, _)| name.ends_with(extension)) {
            return Ok(FileName { kind: *kind, base: parse_file_name(name).map(|(base, _)| base), is_leftover });
        }
        let path = path.to_path_buf();
        if OF_KAFKA.contains(&name) || name.ends_with(OF_KAFKA_EXTENSION) {
            return Err(InspectError::OfKafka { path });
        }
        let extensions = EXTENSIONS.iter().map(|(extension, _)| format!("*{extension}"));
        let known: Vec<String> = extensions.chain(NAMES.iter().map(|(name, _)| name.to_string())).collect();
        Err(InspectError::UnknownName { path, known: known.join(", ") })
    }
}

/// "00000000000000000007.log.000000ab.tmp" is a segment that compaction is writing, and "….log.12345678.deleted" one
/// that is being removed. Both may be read like any other.
fn without_leftover_suffixes(name: &str) -> &str {
    let Some(rest) = name.strip_suffix(TEMPORARY_SUFFIX).or_else(|| name.strip_suffix(DELETED_SUFFIX)) else {
        return name;
    };
    match rest.rsplit_once('.') {
        Some((before, id)) if id.len() == 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => before,
        _ => rest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_tell_the_kind_and_the_offset() {
        let of = |name: &str| FileName::of(Path::new("/data").join(name).as_path()).ok();
        let named = |kind, base: Option<i64>, is_leftover| Some(FileName { kind, base: base.map(Offset), is_leftover });
        assert_eq!(of("00000000000000000042.log"), named(FileKind::Segment, Some(42), false));
        assert_eq!(of("00000000000000000042.timeindex"), named(FileKind::TimeIndex, Some(42), false));
        assert_eq!(of("copy.log"), named(FileKind::Segment, None, false));
        assert_eq!(of("00000000000000000042.log.000000ab.tmp"), named(FileKind::Segment, Some(42), true));
        assert_eq!(of("00000000000000000042.index.12345678.deleted"), named(FileKind::OffsetIndex, Some(42), true));
        assert_eq!(of("leader-epoch-checkpoint"), named(FileKind::Epochs, None, false));
        assert_eq!(of("compaction-swap.000000ab.tmp"), named(FileKind::Swap, None, true));
        assert_eq!(of("high-watermarks"), named(FileKind::HighWatermarks, None, false));
        assert_eq!((of("notes.txt"), of("")), (None, None));
        let error = |name: &str| FileName::of(Path::new(name)).unwrap_err().to_string();
        assert!(error("partition.metadata").contains("Apache Kafka"));
        assert!(error("00000000000000000042.txnindex").contains("Apache Kafka"));
        assert!(error("notes.txt").contains("*.log") && error("notes.txt").contains("checkpoint"));
    }
}
