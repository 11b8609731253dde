//! The newest committed record of each key in two logs, in bounded memory. Keys are known by their hashes.

use highwater_ids::{Offset, ProducerId};
use highwater_records::error::RecordError;
use highwater_records::scan::{KeyMemory, scan};
use highwater_records::validate::ValidBatches;
use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hasher};
use std::ops::{Range, RangeInclusive};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Copy,
    Source,
}

/// The offset of a record, doubled, plus one for a tombstone. Negative for no record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Newest(i64);

const UNSEEN: [Newest; 2] = [Newest(-2); 2];

/// The outcome of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyTally {
    /// Keys with the same value on both sides.
    pub equal: u64,
    /// Keys with a value here that the source has deleted.
    pub stale: u64,
    /// Keys whose value at the source is not their value here.
    pub missing: u64,
    /// The lowest offset of a value that differs.
    pub first_difference: Option<Offset>,
}

/// The keys that differed in the first reading, with their records.
pub(crate) struct Suspects(Vec<(u64, [Newest; 2])>);

pub(crate) struct KeyTable {
    /// The share of all keys that this table holds. It shrinks when the table is full.
    hashes: RangeInclusive<u64>,
    keys: HashMap<u64, [Newest; 2]>,
    keys_max: usize,
    takes_new_keys: bool,
}

impl KeyTable {
    pub(crate) fn new(first_hash: u64, keys_max: usize) -> KeyTable {
        KeyTable { hashes: first_hash..=u64::MAX, keys: HashMap::new(), keys_max, takes_new_keys: true }
    }

    /// Returns the first hash of the next table, if this one had no room for all keys.
    pub(crate) fn next_hash(&self) -> Option<u64> {
        self.hashes.end().checked_add(1)
    }

    /// Notes the records of one read_committed response. `aborted` has the first offsets of its aborted transactions.
    pub(crate) fn add(
        &mut self,
        side: Side,
        read: &ValidBatches,
        mut aborted: Vec<(Offset, ProducerId)>,
    ) -> Result<(), RecordError> {
        aborted.sort_by_key(|(first, _)| std::cmp::Reverse(*first));
        let mut aborting = BTreeSet::new();
        for batch in &read.batches {
            let header = &batch.header;
            while let Some((_, producer)) = aborted.pop_if(|(first, _)| *first < header.end_offset()) {
                aborting.insert(producer);
            }
            let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
            if header.is_control() {
                aborting.remove(&header.producer_id);
            } else if !is_aborted && !header.is_empty() {
                scan(batch.of(&read.bytes), usize::MAX, KeyMemory::Awaited, |record| {
                    if let Some(key) = record.key {
                        self.note(side, key, record.offset, record.is_tombstone);
                    }
                })?;
            }
        }
        Ok(())
    }

    fn note(&mut self, side: Side, key: &[u8], offset: Offset, is_tombstone: bool) {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let (hash, newest) = (hasher.finish(), Newest(offset.0.saturating_mul(2) | i64::from(is_tombstone)));
        if let Some(known) = self.keys.get_mut(&hash) {
            known[side as usize] = newest;
            return;
        }
        while self.takes_new_keys && self.hashes.contains(&hash) {
            if self.keys.len() < self.keys_max {
                self.keys.entry(hash).or_insert(UNSEEN)[side as usize] = newest;
                return;
            }
            let (first, last) = (*self.hashes.start(), *self.hashes.end());
            let middle = first + (last - first) / 2;
            self.hashes = first..=middle;
            self.keys.retain(|hash, _| *hash <= middle);
        }
    }

    /// Counts the equal keys, and returns those that differ. The table then takes only these, for a second reading.
    ///
    /// Records below `offsets` count as deleted. A key with a record behind `offsets` is left out, because that record
    /// may have replaced the older ones on one side only.
    pub(crate) fn suspects(&mut self, offsets: &Range<Offset>, tally: &mut KeyTally) -> Option<Suspects> {
        let mut suspects = Vec::new();
        self.keys.retain(|hash, newest| match values(*newest, offsets) {
            Some([ours, theirs]) if ours != theirs => {
                suspects.push((*hash, std::mem::replace(newest, UNSEEN)));
                true
            }
            values => {
                tally.equal += u64::from(values.is_some_and(|[ours, _]| ours.is_some()));
                false
            }
        });
        self.takes_new_keys = false;
        (!suspects.is_empty()).then_some(Suspects(suspects))
    }

    /// Counts the keys that differ in both readings alike. A compaction during one reading can fake a difference.
    pub(crate) fn confirm(&self, suspects: &Suspects, offsets: &Range<Offset>, tally: &mut KeyTally) {
        for (_, newest) in suspects.0.iter().filter(|(hash, newest)| self.keys.get(hash) == Some(newest)) {
            let Some([ours, theirs]) = values(*newest, offsets).filter(|[ours, theirs]| ours != theirs) else {
                continue;
            };
            tally.missing += u64::from(theirs.is_some());
            tally.stale += u64::from(theirs.is_none());
            tally.first_difference = tally.first_difference.into_iter().chain(theirs.or(ours)).min();
        }
    }
}

/// Returns the offset of a key's value on each side; `None` if the key cannot be compared.
fn values(newest: [Newest; 2], offsets: &Range<Offset>) -> Option<[Option<Offset>; 2]> {
    let offset = |newest: Newest| Offset(newest.0 >> 1);
    let value = |newest: Newest| Some(offset(newest)).filter(|at| newest.0 & 1 == 0 && *at >= offsets.start);
    newest.iter().all(|one| offset(*one) < offsets.end).then(|| newest.map(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a record of that key at its offset, a capital is a tombstone, and a blank is a gap.
    fn compare(ours: &str, theirs: &str, offsets: Range<i64>, keys_max: usize) -> (u64, u64, u64) {
        let read = |table: &mut KeyTable| {
            for (side, log) in [(Side::Copy, ours), (Side::Source, theirs)] {
                for (offset, key) in (0..).zip(log.bytes()).filter(|(_, key)| *key != b' ') {
                    table.note(side, &[key.to_ascii_lowercase()], Offset(offset), key.is_ascii_uppercase());
                    assert!(table.keys.len() <= keys_max);
                }
            }
        };
        let (offsets, mut tally, mut next) = (Offset(offsets.start)..Offset(offsets.end), KeyTally::default(), Some(0));
        while let Some(first_hash) = next {
            let mut table = KeyTable::new(first_hash, keys_max);
            read(&mut table);
            if let Some(suspects) = table.suspects(&offsets, &mut tally) {
                read(&mut table);
                table.confirm(&suspects, &offsets, &mut tally);
            }
            next = table.next_hash();
        }
        (tally.equal, tally.stale, tally.missing)
    }

    #[test]
    fn only_the_newest_value_of_a_key_counts_however_small_the_table_is() {
        for keys_max in [1, 2, 100] {
            assert_eq!(compare("abcaBd", "  ca d", 0..6, keys_max), (3, 0, 0));
            assert_eq!(compare("abca d", "  ca d", 0..6, keys_max), (3, 1, 0), "a missed tombstone");
            assert_eq!(compare("a c  d", " bca d", 0..6, keys_max), (2, 0, 2));
            assert_eq!(compare("abc", "  cab", 0..3, keys_max), (1, 0, 0), "the source is ahead");
            assert_eq!(compare("abc", "  c", 2..3, keys_max), (1, 0, 0), "the source's start has moved");
        }
    }
}
