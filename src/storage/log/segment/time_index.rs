//! The time index finds the offset for a timestamp. Its file is Kafka's `.timeindex`: timestamp in eight bytes,
//! relative offset in four, big endian. A row holds the largest timestamp so far, and the last offset of the batch that
//! has it.

use super::table::{Row, Table};
use highwater_platform::disk::Reach;
use std::io;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeIndexRow {
    pub timestamp_ms: i64,
    /// Offset minus the segment's base offset.
    pub relative: u32,
}

impl Row for TimeIndexRow {
    const BYTES: usize = 12;

    fn encode(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.timestamp_ms.to_be_bytes());
        into.extend_from_slice(&self.relative.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        let mut timestamp = [0; 8];
        timestamp.copy_from_slice(&bytes[..8]);
        let mut relative = [0; 4];
        relative.copy_from_slice(&bytes[8..12]);
        TimeIndexRow { timestamp_ms: i64::from_be_bytes(timestamp), relative: u32::from_be_bytes(relative) }
    }
}

/// Invariant: timestamps and offsets both rise from row to row.
pub(crate) type TimeIndex = Table<TimeIndexRow>;

impl TimeIndex {
    /// Adds the largest timestamp so far, unless it has not risen since the last row.
    pub(crate) fn push_if_later(&self, row: TimeIndexRow) -> io::Result<()> {
        match self.last()? {
            Some(last) if row.timestamp_ms <= last.timestamp_ms || row.relative <= last.relative => Ok(()),
            _ => self.push(row),
        }
    }

    /// Returns the last row at or before `timestamp_ms`. Every batch before that row's batch is older.
    pub(crate) fn at_or_before(&self, timestamp_ms: i64) -> io::Result<Option<TimeIndexRow>> {
        self.last_where(Reach::Disk, |row| row.timestamp_ms <= timestamp_ms)
    }

    /// Returns the last row about offsets below `relative`.
    pub(crate) fn below_offset(&self, relative: u32) -> io::Result<Option<TimeIndexRow>> {
        self.last_where(Reach::Disk, |row| row.relative < relative)
    }

    /// Forgets offsets at or after `relative`.
    pub(crate) fn cut(&self, relative: u32) -> io::Result<()> {
        self.truncate(|row| row.relative < relative)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::folder::open_files::{LazyFile, OpenFiles};
    use highwater_platform::disk::free_space::FreeSpace;
    use proptest::prelude::*;
    use std::path::Path;
    use std::sync::Arc;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(24) })]
        #[test]
        fn rows_rise_and_are_found(times in proptest::collection::vec(0i64..3000, 0..1200), cut in 0u32..1200) {
            let folder = tempfile::tempdir().unwrap();
            let path: Arc<Path> = folder.path().into();
            let file = || LazyFile::new(&OpenFiles::new(8, FreeSpace::of(&path)), &path, "0.timeindex".into());
            let index = TimeIndex::empty(file());
            let mut rows: Vec<TimeIndexRow> = Vec::new();
            let mut largest = TimeIndexRow { timestamp_ms: -1, relative: 0 };
            for (i, t) in times.iter().enumerate() {
                let moment = TimeIndexRow { timestamp_ms: *t, relative: i as u32 + 1 };
                if *t > largest.timestamp_ms { largest = moment; }
                index.push_if_later(largest).unwrap();
                if rows.last().is_none_or(|r| r.timestamp_ms < largest.timestamp_ms) { rows.push(largest); }
            }
            index.cut(cut).unwrap();
            rows.retain(|r| r.relative < cut);
            index.spill().unwrap();
            let index = TimeIndex::existing(file());
            prop_assert_eq!(index.last().unwrap(), rows.last().copied());
            for target in (0..3100).step_by(61) {
                let expected = rows.iter().rev().find(|r| r.timestamp_ms <= target).copied();
                prop_assert_eq!(index.at_or_before(target).unwrap(), expected);
            }
            for target in (0..1300).step_by(37) {
                let expected = rows.iter().rev().find(|r| r.relative < target).copied();
                prop_assert_eq!(index.below_offset(target).unwrap(), expected);
            }
        }
    }
}
