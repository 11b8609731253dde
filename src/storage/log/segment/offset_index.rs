//! The offset index finds the position of an offset in the segment's `.log`. Its file is Kafka's `.index`: relative
//! offset and position, four bytes each, big endian. A row names the last offset of a batch and where that batch
//! starts.

use super::table::{Row, Table};
use highwater_platform::disk::Reach;
use std::io;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetIndexRow {
    /// Offset minus the segment's base offset.
    pub relative: u32,
    pub position: u32,
}

impl Row for OffsetIndexRow {
    const BYTES: usize = 8;

    fn encode(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.relative.to_be_bytes());
        into.extend_from_slice(&self.position.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        let number = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        OffsetIndexRow { relative: number(0), position: number(4) }
    }
}

pub(crate) type OffsetIndex = Table<OffsetIndexRow>;

impl OffsetIndex {
    /// Adds a row: the batch at `position` ends with the offset `relative`. Both must be larger than in all rows
    /// before.
    pub(crate) fn add(&self, relative: u32, position: u32) -> io::Result<()> {
        self.push(OffsetIndexRow { relative, position })
    }

    /// Returns a position from which walking the batches leads to `relative`. It is a hint, which the walk checks.
    pub(crate) fn lookup(&self, reach: Reach, relative: u32) -> io::Result<u32> {
        Ok(self.last_where(reach, |row| row.relative <= relative)?.map_or(0, |row| row.position))
    }

    /// Returns the last row whose batch begins at or before `position`.
    pub(crate) fn last_up_to(&self, position: u64) -> io::Result<Option<OffsetIndexRow>> {
        self.last_where(Reach::Disk, |row| u64::from(row.position) <= position)
    }

    /// Forgets batches at or after `position`.
    pub(crate) fn cut(&self, position: u32) -> io::Result<()> {
        self.truncate(|row| row.position < position)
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
        fn lookup_agrees_with_a_linear_search(
            steps in proptest::collection::vec((1u32..50, 1u32..2000), 0..1500),
            spill_at in 0usize..1500,
            cut in any::<prop::sample::Index>(),
            reopen in any::<bool>(),
        ) {
            let folder = tempfile::tempdir().unwrap();
            let path: Arc<Path> = folder.path().into();
            let file = || LazyFile::new(&OpenFiles::new(8, FreeSpace::of(&path)), &path, "0.index".into());
            let mut index = OffsetIndex::empty(file());
            let mut rows: Vec<(u32, u32)> = Vec::new();
            let (mut offset, mut position) = (0, 0);
            for (i, (offsets, bytes)) in steps.iter().enumerate() {
                offset += offsets;
                position += bytes;
                index.add(offset, position).unwrap();
                index.spill_if_many().unwrap();
                if i == spill_at { index.spill().unwrap(); }
                rows.push((offset, position));
            }
            let check = |index: &OffsetIndex, rows: &[(u32, u32)]| {
                for target in (0..offset + 60).step_by(17) {
                    let expected = rows.iter().rev().find(|r| r.0 <= target).map_or(0, |r| r.1);
                    assert_eq!(index.lookup(Reach::Disk, target).unwrap(), expected, "target {target}");
                }
            };
            check(&index, &rows);
            if reopen {
                index.spill().unwrap();
                index = OffsetIndex::existing(file());
                check(&index, &rows);
            }
            let keep = if rows.is_empty() { 0 } else { cut.index(rows.len()) };
            let at = rows.get(keep).map_or(position + 1, |r| r.1);
            index.cut(at).unwrap();
            rows.truncate(keep);
            check(&index, &rows);
            index.add(offset + 100, position + 100).unwrap();
            rows.push((offset + 100, position + 100));
            index.spill().unwrap();
            check(&OffsetIndex::existing(file()), &rows);
        }
    }
}
