//! The batches and locks of one partition, on their way into a response.

use super::lookup::is_intact;
use super::partition::SharePartition;
use super::types::Acquired;
use super::window::{Stretch, Window};
use bytes::Bytes;
use highwater_budget::{Share, pool};
use highwater_ids::Offset;
use highwater_platform::{clock, threads};
use highwater_records::batch::{self, BatchAt};
use highwater_records::leased;
use highwater_records::retain::{Retained, retain};
use highwater_records::scan::KeyMemory;
use std::ops::Range;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Smaller responses are copied, so that an unread one does not keep a whole window in memory.
const COPIED_BYTES_MAX: usize = 64 << 10;
/// Smaller batches are sent whole, however few of their records are acquired.
const CUT_BYTES_MIN: usize = 4 << 10;
/// A batch that expands further is sent whole too, because cutting it for each fetch costs more than it saves.
const CUT_DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// Invariant: batches and locks ascend.
pub struct Delivery {
    share: Arc<SharePartition>,
    member: Arc<str>,
    /// Windows, and the bytes in each that are sent.
    pieces: Vec<(Bytes, Range<usize>)>,
    /// So many of the first pieces are copies.
    copied: usize,
    last_batch: Option<Offset>,
    acquired: Vec<Acquired>,
}

impl Delivery {
    pub(crate) fn new(share: Arc<SharePartition>, member: Arc<str>) -> Delivery {
        Delivery { share, member, pieces: Vec::new(), copied: 0, last_batch: None, acquired: Vec::new() }
    }

    /// Returns the offset after the last acquired record.
    pub(crate) fn end(&self) -> Option<Offset> {
        self.acquired.last().map(|last| last.offsets.end)
    }

    /// Returns the bytes that a record of this stretch adds to the response.
    pub(crate) fn bytes_for(&self, stretch: &Stretch) -> usize {
        if self.last_batch == Some(stretch.batch_offset) { 0 } else { stretch.batch.len() }
    }

    pub(crate) fn add(&mut self, window: &Window, stretch: &Stretch, locked: Acquired) {
        if self.last_batch.replace(stretch.batch_offset) != Some(stretch.batch_offset) {
            let is_same = |bytes: &Bytes| bytes.as_ptr_range() == window.bytes.as_ptr_range();
            match self.pieces.last_mut() {
                Some((bytes, sent)) if is_same(bytes) && sent.end == stretch.batch.start => {
                    sent.end = stretch.batch.end
                }
                _ => self.pieces.push((window.bytes.clone(), stretch.batch.clone())),
            }
        }
        match self.acquired.last_mut() {
            Some(last) if (last.offsets.end, last.delivery_count) == (locked.offsets.start, locked.delivery_count) => {
                last.offsets.end = locked.offsets.end;
            }
            _ => self.acquired.push(locked),
        }
    }

    /// Copies the batches out of their windows, so that those can be freed.
    pub(crate) fn release_windows(&mut self) {
        for (window, sent) in &mut self.pieces[self.copied..] {
            (*window, *sent) = (Bytes::copy_from_slice(&window[sent.clone()]), 0..sent.end - sent.start);
        }
        self.copied = self.pieces.len();
    }

    /// Returns batches, and the records in them that the member has locked. An ordered group first stores the locks.
    /// If that fails, or takes until the deadline, the member gets nothing.
    pub async fn hand_over(mut self, deadline: Instant) -> Option<(Bytes, Vec<Acquired>)> {
        let (rules, confirmation) = self.share.update(|state| (state.rules, self.share.confirmation(state)));
        let mut batches = match &std::mem::take(&mut self.pieces)[..] {
            [(window, sent)] if sent.len() > COPIED_BYTES_MAX => window.slice(sent.clone()),
            pieces => pieces.iter().map(|(window, sent)| &window[sent.clone()]).collect::<Vec<_>>().concat().into(),
        };
        if rules.defers() && batch::batches(&batches).flatten().any(|found| is_sparse(&found, &self.acquired)) {
            let acquired = self.acquired.clone();
            let memory = pool(Share::Decoding).lease(batches.len() + 2 * leased::scan_bytes(&batches)).await;
            batches = threads::spawn_blocking(move || (cut(&batches, &acquired), memory)).await.ok()?.0;
        }
        if rules.is_ordered {
            timeout_at(deadline, confirmation.stored()).await.ok()?.ok()?;
            // A slow write, or a pause of this process, may have used up the locks.
            let now = clock::now();
            self.share
                .update(|state| {
                    let mut runs = self.acquired.iter().map(|locked| state.machine.runs().at(locked.offsets.start));
                    runs.all(|run| {
                        run.is_some_and(|run| run.is_held_by(&self.member) && run.locked_until() > Some(now))
                    })
                })
                .then_some(())?;
        }
        Some((batches, std::mem::take(&mut self.acquired)))
    }
}

impl Drop for Delivery {
    /// An ordered group keeps the locks of a member that is cut off, so those that it never got must end here.
    fn drop(&mut self) {
        if !self.acquired.is_empty() {
            self.share.update(|state| {
                if state.rules.is_ordered {
                    self.acquired.iter().for_each(|locked| state.machine.withdraw(&self.member, locked));
                    state.wake_one();
                }
            });
        }
    }
}

/// Whether less than half of a large batch is acquired.
fn is_sparse(found: &BatchAt, acquired: &[Acquired]) -> bool {
    let (start, end) = (found.header.base_offset, found.header.end_offset());
    let later = acquired[acquired.partition_point(|locked| locked.offsets.end <= start)..].iter();
    let within = later.map(|locked| locked.offsets.end.min(end) - locked.offsets.start.max(start));
    found.size >= CUT_BYTES_MIN
        && 2 * within.take_while(|count| *count > 0).sum::<i64>() < found.header.record_count.into()
}

/// Removes the other records from sparse batches, as compaction does. A batch of one key would otherwise travel once
/// for each of its records. A damaged batch stays whole, so that the client finds its wrong CRC.
fn cut(batches: &[u8], acquired: &[Acquired]) -> Bytes {
    let is_acquired = |offset: Offset| {
        let locked = acquired.get(acquired.partition_point(|locked| locked.offsets.end <= offset));
        locked.is_some_and(|locked| locked.offsets.contains(&offset))
    };
    let mut sent = Vec::new();
    for found in batch::batches(batches).map_while(Result::ok) {
        let (whole, is_cut) = (found.of(batches), is_sparse(&found, acquired) && is_intact(&found, batches));
        match is_cut.then(|| {
            retain(whole, CUT_DECOMPRESSED_BYTES_MAX, KeyMemory::Leased, None, |record| is_acquired(record.offset))
        }) {
            Some(Ok(Retained::Changed(rest))) => sent.extend_from_slice(&rest),
            _ => sent.extend_from_slice(whole),
        }
    }
    sent.into()
}
