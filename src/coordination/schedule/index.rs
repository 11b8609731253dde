//! The pending records of one partition, by their due times. Pure: the caller reads the blocks.
//!
//! New records are *fresh*, and in memory. A checkpoint sorts them into a *chunk*, whose blocks are in the log. Records
//! leave a chunk only at its front, so a count tells its state, and memory holds at most one block of each.

use super::types::{Entry, ScheduleError};
use highwater_ids::Offset;
use highwater_metadata::share_state::{from_steps, to_steps};
use highwater_platform::simulated;
use highwater_proto::metadata::{ScheduleBlock, ScheduleChunk};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Range;

/// The most chunks that one step takes records from. Twice as many blocks may be in memory.
const MERGED_MAX: usize = 512;

/// The records in each block but a chunk's last. It is part of the stored format.
pub(crate) fn block_records() -> usize {
    simulated::limit("schedule block records", 1_024) as usize
}

/// The fresh records at which a checkpoint is due.
pub(crate) fn chunk_records() -> usize {
    block_records() * simulated::limit("schedule chunk blocks", 64) as usize
}

/// Reads the block at an offset of the log.
pub(crate) trait Blocks: FnMut(Offset) -> Result<ScheduleBlock, ScheduleError> {}
impl<F: FnMut(Offset) -> Result<ScheduleBlock, ScheduleError>> Blocks for F {}

/// A due record, and the first block of its chunk unless it is fresh.
pub(crate) type Pick = (Entry, Option<i64>);

#[derive(Debug, Default)]
pub(crate) struct Index {
    fresh: BTreeSet<Entry>,
    /// By their first blocks. Invariant: each has records left.
    chunks: BTreeMap<i64, Chunk>,
}

#[derive(Debug)]
struct Chunk {
    stored: ScheduleChunk,
    /// The rest of the block that has the next record, and the lowest offset in the later blocks.
    block: Option<(Vec<Entry>, Option<i64>)>,
}

impl Chunk {
    fn left(&self) -> usize {
        self.stored.records.saturating_sub(self.stored.taken) as usize
    }

    /// Reads the rest of the block that has the record with this number, and the lowest offset in the later blocks.
    fn read(&self, first: usize, blocks: &mut impl Blocks) -> Result<(Vec<Entry>, Option<i64>), ScheduleError> {
        let size = block_records();
        let at = Offset(self.stored.first_block) + (first / size) as i64;
        let ScheduleBlock { due_ms, offsets, oldest_later } = blocks(at)?;
        let all = from_steps(&due_ms).zip(from_steps(&offsets).map(Offset));
        let rest: Vec<Entry> = all.skip(first % size).map(|(due_ms, offset)| Entry { due_ms, offset }).collect();
        if rest.len() != (self.stored.records as usize).saturating_sub(first).min(size - first % size) {
            return Err(ScheduleError::Index(at));
        }
        Ok((rest, oldest_later))
    }

    fn load(&mut self, blocks: &mut impl Blocks) -> Result<&[Entry], ScheduleError> {
        if self.block.is_none() {
            self.block = Some(self.read(self.stored.taken as usize, blocks)?);
            self.advance(0);
        }
        Ok(self.block.as_ref().map_or(&[], |(rest, _)| rest))
    }

    /// Drops the first records, which lie in one block. Without that block the stored bounds stay as they are.
    fn advance(&mut self, count: usize) {
        self.stored.taken = self.stored.taken.saturating_add(count as u32);
        let Some((rest, oldest_later)) = &mut self.block else { return };
        rest.drain(..count);
        let offsets = rest.iter().map(|entry| entry.offset.0).chain(*oldest_later);
        self.stored.oldest = offsets.min().unwrap_or(self.stored.oldest);
        match rest.first() {
            Some(next) => self.stored.next_due_ms = next.due_ms,
            None => self.block = None,
        }
    }
}

impl Index {
    pub(crate) fn of(chunks: Vec<ScheduleChunk>) -> Index {
        let mut index = Index::default();
        chunks.into_iter().for_each(|chunk| index.add_chunk(chunk));
        index
    }

    pub(crate) fn add(&mut self, entry: Entry) {
        self.fresh.insert(entry);
    }

    pub(crate) fn add_chunk(&mut self, stored: ScheduleChunk) {
        let chunk = Some(Chunk { stored, block: None }).filter(|chunk| chunk.left() > 0);
        self.chunks.extend(chunk.map(|chunk| (stored.first_block, chunk)));
    }

    pub(crate) fn chunks(&self) -> Vec<ScheduleChunk> {
        self.chunks.values().map(|chunk| chunk.stored).collect()
    }

    pub(crate) fn fresh_count(&self) -> usize {
        self.fresh.len()
    }

    /// Estimates the memory of the index. The nodes of its trees are about half full.
    pub(crate) fn memory_bytes(&self) -> usize {
        let loaded: usize = self.chunks.values().filter_map(|chunk| Some(chunk.block.as_ref()?.0.capacity())).sum();
        (2 * self.fresh.len() + loaded) * size_of::<Entry>() + 2 * self.chunks.len() * size_of::<Chunk>()
    }

    /// Frees the blocks but for those that are needed next. The log still has them.
    pub(crate) fn unload_blocks(&mut self, spared: usize) {
        let mut loaded = Vec::from_iter(self.chunks.values_mut().filter(|chunk| chunk.block.is_some()));
        loaded.sort_by_key(|chunk| chunk.stored.next_due_ms);
        loaded.into_iter().skip(spared).for_each(|chunk| chunk.block = None);
    }

    pub(crate) fn len(&self) -> usize {
        self.fresh.len() + self.chunks.values().map(Chunk::left).sum::<usize>()
    }

    /// Returns a time before which no record is due.
    pub(crate) fn next_due_ms(&self) -> Option<i64> {
        let of_chunks = self.chunks.values().map(|chunk| chunk.stored.next_due_ms);
        of_chunks.chain(self.fresh.first().map(|entry| entry.due_ms)).min()
    }

    /// Returns an offset below which no record is pending.
    pub(crate) fn oldest(&self) -> Option<Offset> {
        let of_chunks = self.chunks.values().map(|chunk| Offset(chunk.stored.oldest));
        of_chunks.chain(self.fresh.iter().map(|entry| entry.offset)).min()
    }

    /// Returns the first records that are due, in their order. It may return only some of them, or none while it reads
    /// blocks. [`Index::next_due_ms`] tells whether more may be due.
    pub(crate) fn due(
        &mut self,
        now_ms: i64,
        count_max: usize,
        blocks: &mut impl Blocks,
    ) -> Result<Vec<Pick>, ScheduleError> {
        let mut due: Vec<&mut Chunk> = self.chunks.values_mut().collect();
        due.sort_by_key(|chunk| chunk.stored.next_due_ms);
        let until_ms = due.get(MERGED_MAX).map_or(now_ms, |left_out| left_out.stored.next_due_ms.min(now_ms));
        due.iter_mut().skip(2 * MERGED_MAX).for_each(|chunk| chunk.block = None);
        let fresh: Vec<Entry> =
            self.fresh.iter().take_while(|it| it.due_ms <= until_ms).take(count_max).copied().collect();
        // Each source has its entries, its chunk, and whether further entries follow in another block.
        let mut sources = vec![(&fresh[..], None, false)];
        for chunk in due.into_iter().take(MERGED_MAX).take_while(|chunk| chunk.stored.next_due_ms <= until_ms) {
            let (id, left) = (chunk.stored.first_block, chunk.left());
            let entries = chunk.load(blocks)?;
            sources.push((entries, Some(id), left > entries.len()));
        }
        let first = |(source, (entries, ..)): (usize, &(&[Entry], _, _))| Some(Reverse((*entries.first()?, source, 0)));
        let (mut heads, mut picks): (BinaryHeap<_>, _) =
            (sources.iter().enumerate().filter_map(first).collect(), Vec::new());
        while let Some(Reverse((entry, source, place))) = heads.pop().filter(|head| head.0.0.due_ms <= until_ms) {
            let (entries, chunk, has_more) = sources[source];
            picks.push((entry, chunk));
            match entries.get(place + 1) {
                _ if picks.len() == count_max => break,
                Some(next) => heads.push(Reverse((*next, source, place + 1))),
                None if has_more => break,
                None => {}
            }
        }
        Ok(picks)
    }

    /// Returns up to `count_max` of the first records in the range, in any order, and the place where they end.
    pub(crate) fn upcoming(
        &self,
        Range { start, mut end }: Range<Entry>,
        count_max: usize,
        blocks: &mut impl Blocks,
    ) -> Result<(Vec<Entry>, Entry), ScheduleError> {
        let shorten = |found: &mut Vec<Entry>, end: &mut Entry| {
            if found.len() > count_max {
                *end = *found.select_nth_unstable(count_max).1;
                found.truncate(count_max);
            }
        };
        let fresh = self.fresh.range(start..).take_while(|entry| **entry < end);
        let mut found: Vec<Entry> = fresh.take(count_max + 1).copied().collect();
        shorten(&mut found, &mut end);
        let mut chunks = Vec::from_iter(self.chunks.values());
        chunks.sort_by_key(|chunk| chunk.stored.next_due_ms);
        for chunk in chunks {
            let (mut next, mut last) = (chunk.stored.taken as usize, Entry::first_at(chunk.stored.next_due_ms));
            while next < chunk.stored.records as usize && last < end {
                let entries = match &chunk.block {
                    Some((rest, _)) if next == chunk.stored.taken as usize => rest,
                    _ => &chunk.read(next, blocks)?.0,
                };
                found.extend(entries.iter().filter(|entry| (start..end).contains(*entry)));
                (next, last) = (next + entries.len(), entries[entries.len() - 1]);
                if found.len() > count_max + count_max / 2 {
                    shorten(&mut found, &mut end);
                }
            }
        }
        shorten(&mut found, &mut end);
        Ok((found, end))
    }

    /// Removes the first of the records that [`Index::due`] has just returned. Returns how many each chunk has lost.
    pub(crate) fn remove(&mut self, picks: &[Pick]) -> BTreeMap<i64, u32> {
        let mut taken = BTreeMap::new();
        for (entry, chunk) in picks {
            match chunk {
                Some(chunk) => *taken.entry(*chunk).or_default() += 1,
                None => drop(self.fresh.remove(entry)),
            }
        }
        self.advance(&taken);
        taken
    }

    /// Applies a step to the chunks.
    pub(crate) fn advance(&mut self, taken: &BTreeMap<i64, u32>) {
        for (id, count) in taken {
            let Some(chunk) = self.chunks.get_mut(id) else { continue };
            chunk.advance(*count as usize);
            if chunk.left() == 0 {
                self.chunks.remove(id);
            }
        }
    }

    /// Drops the chunks that a purge has deleted, and finds out which others it has touched.
    pub(crate) fn follow_start(&mut self, log_start: Offset, blocks: &mut impl Blocks) -> Result<(), ScheduleError> {
        self.chunks.retain(|first_block, _| *first_block >= log_start.0);
        for chunk in self.chunks.values_mut().filter(|chunk| chunk.stored.oldest < log_start.0) {
            chunk.load(blocks)?;
            chunk.block = None;
        }
        Ok(())
    }

    /// Whether a chunk still counts records that a purge has deleted. Each checkpoint rewrites one such chunk.
    pub(crate) fn has_purged(&self, log_start: Offset) -> bool {
        self.chunks.values().any(|chunk| chunk.stored.oldest < log_start.0)
    }

    /// Takes out the fresh records, and those of small chunks, and returns them as the blocks of a new chunk. The
    /// caller appends the blocks, and adds the chunk. So a few records with long delays do not keep many chunks alive.
    pub(crate) fn seal(
        &mut self,
        log_start: Offset,
        blocks: &mut impl Blocks,
    ) -> Result<(ScheduleChunk, Vec<ScheduleBlock>), ScheduleError> {
        let mut entries = Vec::from_iter(std::mem::take(&mut self.fresh));
        let rank = |chunk: &Chunk| (chunk.stored.oldest >= log_start.0, chunk.left(), chunk.stored.first_block);
        let mut ranked: Vec<_> = self.chunks.values().map(rank).collect();
        ranked.sort_unstable();
        for (place, (is_whole, left, id)) in ranked.into_iter().enumerate() {
            let is_small = left <= entries.len().max(block_records()) && entries.len() + left <= chunk_records();
            if !is_small && (is_whole || place > 0) {
                break;
            }
            let Some(mut chunk) = self.chunks.remove(&id) else { continue };
            while chunk.left() > 0 {
                let block = chunk.load(blocks)?;
                let count = block.len();
                entries.extend(block.iter().filter(|entry| entry.offset >= log_start));
                chunk.advance(count);
            }
        }
        entries.sort_unstable();
        let (mut oldest, mut sealed) = (None, Vec::new());
        for block in entries.chunks(block_records()).rev() {
            let offsets = || block.iter().map(|entry| entry.offset.0);
            let due_ms = to_steps(block.iter().map(|entry| entry.due_ms));
            sealed.push(ScheduleBlock { due_ms, offsets: to_steps(offsets()), oldest_later: oldest });
            oldest = offsets().chain(oldest).min();
        }
        sealed.reverse();
        let (records, next_due_ms) = (entries.len() as u32, entries.first().map_or(0, |entry| entry.due_ms));
        Ok((ScheduleChunk { records, next_due_ms, oldest: oldest.unwrap_or(0), ..ScheduleChunk::default() }, sealed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Clone, Debug)]
    enum Event {
        Add {
            count: i64,
            delay_max: i64,
        },
        Deliver {
            wait: i64,
            count_max: usize,
        },
        Checkpoint,
        /// A new leader loads the last checkpoint, after a purge of this many of the oldest offsets.
        Failover(i64),
    }

    fn event() -> impl Strategy<Value = Event> {
        prop_oneof![
            3 => (1..3_000i64, 1..400i64).prop_map(|(count, delay_max)| Event::Add { count, delay_max }),
            6 => (0..60i64, 1..1_500usize).prop_map(|(wait, count_max)| Event::Deliver { wait, count_max }),
            2 => Just(Event::Checkpoint),
            1 => prop_oneof![Just(0), 0..2_000i64].prop_map(Event::Failover),
        ]
    }

    #[derive(Default)]
    struct World {
        index: Index,
        pending: BTreeSet<Entry>,
        blocks: BTreeMap<Offset, ScheduleBlock>,
        log: Range<Offset>,
        /// The chunks of the last checkpoint, and the steps since.
        journal: (Vec<ScheduleChunk>, Vec<BTreeMap<i64, u32>>),
        now_ms: i64,
    }

    impl World {
        fn act(&mut self, event: &Event) {
            let World { index, pending, blocks, log, journal, now_ms } = self;
            let mut read = |at: Offset| Ok(blocks[&at].clone());
            match *event {
                Event::Add { count, delay_max } => {
                    for offset in (log.end.0..log.end.0 + count).map(Offset) {
                        let entry = Entry { due_ms: *now_ms - 5 + offset.0 * 7_919 % delay_max, offset };
                        index.add(entry);
                        pending.insert(entry);
                    }
                    log.end += count;
                }
                Event::Deliver { wait, count_max } => {
                    *now_ms += wait;
                    let range = Entry::first_at(*now_ms - 20)..Entry::first_at(*now_ms + 100);
                    let (mut upcoming, end) = index.upcoming(range.clone(), count_max, &mut read).unwrap();
                    upcoming.sort_unstable();
                    assert!(upcoming.iter().eq(pending.range(range.start..end)));
                    assert!(upcoming.len() == count_max || (upcoming.len() < count_max && end == range.end));
                    let picks = index.due(*now_ms, count_max, &mut read).unwrap();
                    assert_eq!(picks.is_empty(), pending.first().is_none_or(|first| first.due_ms > *now_ms));
                    for (entry, _) in &picks {
                        assert!(entry.due_ms <= *now_ms && pending.pop_first() == Some(*entry));
                    }
                    journal.1.push(index.remove(&picks));
                    if wait % 2 == 0 {
                        index.unload_blocks(index.len() % 5);
                    }
                }
                Event::Checkpoint => {
                    let (chunk, sealed) = index.seal(log.start, &mut read).unwrap();
                    index.add_chunk(ScheduleChunk { first_block: log.end.0, ..chunk });
                    for block in sealed {
                        blocks.insert(log.end, block);
                        log.end += 1;
                    }
                    *journal = (index.chunks(), Vec::new());
                }
                Event::Failover(purged) => {
                    log.start = (index.oldest().unwrap_or(log.end).max(log.start) + purged).min(log.end);
                    pending.retain(|entry| entry.offset >= log.start);
                    let fresh = std::mem::take(&mut index.fresh);
                    *index = Index::of(journal.0.clone());
                    journal.1.iter().for_each(|taken| index.advance(taken));
                    index.fresh.extend(fresh.into_iter().filter(|entry| entry.offset >= log.start));
                    index.follow_start(log.start, &mut read).unwrap();
                    while self.index.has_purged(self.log.start) {
                        self.act(&Event::Checkpoint);
                    }
                }
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]
        #[test]
        fn each_record_leaves_once_and_in_the_order_of_due_times(events in prop::collection::vec(event(), 1..40)) {
            let mut world = World::default();
            for event in &events {
                world.act(event);
                let World { index, pending, .. } = &world;
                prop_assert_eq!(index.len(), pending.len(), "after {:?}", event);
                prop_assert!(index.oldest() <= pending.iter().map(|entry| entry.offset).min());
                prop_assert!(index.next_due_ms() <= pending.first().map(|entry| entry.due_ms));
            }
        }
    }
}
