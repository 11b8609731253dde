//! The batches and locks of one partition, on their way into a response.

use super::partition::SharePartition;
use super::types::Acquired;
use super::window::{Stretch, Window};
use bytes::Bytes;
use highwater_budget::{Share, pool};
use highwater_ids::Offset;
use highwater_platform::{clock, threads};
use highwater_records::batch::{self, BatchAt};
use highwater_records::leased;
use highwater_records::retain::{Retained, is_countable, retain, retain_ranges};
use highwater_records::scan::KeyMemory;
use highwater_transfer::lookup::is_intact;
use std::ops::Range;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Smaller responses are copied, so that an unread one does not keep a whole window in memory.
const COPIED_BYTES_MAX: usize = 64 << 10;
/// Smaller batches are sent whole, however few of their records are acquired.
const CUT_BYTES_MIN: usize = 4 << 10;
/// A batch that expands further is sent whole too, because cutting it for each fetch costs more than it saves.
const CUT_DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// Up to so many bytes of uncompressed batches are cut on the thread that serves the fetch. It is hardly more than a copy.
const CUT_AT_ONCE_BYTES_MAX: usize = 4 << 20;

/// Adjacent batches of one window.
struct Piece {
    window: Bytes,
    sent: Range<usize>,
    /// Whether their CRCs are known to be right.
    is_checked: bool,
}

impl Piece {
    fn bytes(&self) -> &[u8] {
        &self.window[self.sent.clone()]
    }
}

/// Invariant: batches and locks ascend.
pub struct Delivery {
    share: Arc<SharePartition>,
    member: Arc<str>,
    pieces: Vec<Piece>,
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
                Some(last) if is_same(&last.window) && last.sent.end == stretch.batch.start => {
                    last.sent.end = stretch.batch.end;
                }
                _ => {
                    let (sent, is_checked) = (stretch.batch.clone(), window.has_keys());
                    self.pieces.push(Piece { window: window.bytes.clone(), sent, is_checked });
                }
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
        for Piece { window, sent, .. } in &mut self.pieces[self.copied..] {
            (*window, *sent) = (Bytes::copy_from_slice(&window[sent.clone()]), 0..sent.end - sent.start);
        }
        self.copied = self.pieces.len();
    }

    /// Returns batches, and the records in them that the member has locked. An ordered group first stores the locks.
    /// If that fails, or takes until the deadline, the member gets nothing.
    pub async fn hand_over(mut self, deadline: Instant) -> Option<(Bytes, Vec<Acquired>)> {
        let (rules, confirmation) = self.share.update(|state| (state.rules, self.share.confirmation(state)));
        let batches = self.take_batches(rules.defers()).await?;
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

    /// Joins the pieces. Returns `None` if the node stops meanwhile.
    async fn take_batches(&mut self, may_cut: bool) -> Option<Bytes> {
        let pieces = std::mem::take(&mut self.pieces);
        let (mut has_sparse, mut are_countable, mut scan_bytes) = (false, true, 0);
        for bytes in pieces.iter().filter(|_| may_cut).map(Piece::bytes) {
            for found in batch::batches(bytes).flatten().filter(|found| is_sparse(found, &self.acquired)) {
                (has_sparse, are_countable) = (true, are_countable && is_countable(&found.header));
                scan_bytes = scan_bytes.max(leased::scan_bytes(found.of(bytes)));
            }
        }
        let bytes: usize = pieces.iter().map(|piece| piece.sent.len()).sum();
        Some(match &pieces[..] {
            [only] if !has_sparse && bytes > COPIED_BYTES_MAX => only.window.slice(only.sent.clone()),
            _ if !has_sparse => pieces.iter().map(Piece::bytes).collect::<Vec<_>>().concat().into(),
            _ if are_countable && bytes <= CUT_AT_ONCE_BYTES_MAX => cut(&pieces, &self.acquired),
            _ => {
                let (acquired, joined) = (self.acquired.clone(), pieces.iter().map(Piece::bytes).collect::<Vec<_>>());
                // The wait for memory must keep no window alive.
                let copy = [Piece { window: joined.concat().into(), sent: 0..bytes, is_checked: false }];
                drop(pieces);
                let memory = pool(Share::Decoding).lease(bytes + 2 * scan_bytes).await;
                threads::spawn_blocking(move || (cut(&copy, &acquired), memory)).await.ok()?.0
            }
        })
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

/// Returns the acquired offsets of a batch.
fn acquired_in(found: &BatchAt, acquired: &[Acquired]) -> impl Iterator<Item = Range<Offset>> {
    let (start, end) = (found.header.base_offset, found.header.end_offset());
    let later = acquired[acquired.partition_point(|locked| locked.offsets.end <= start)..].iter();
    let within = later.map(move |locked| locked.offsets.start.max(start)..locked.offsets.end.min(end));
    within.take_while(|offsets| !offsets.is_empty())
}

/// Whether less than half of a large batch is acquired.
fn is_sparse(found: &BatchAt, acquired: &[Acquired]) -> bool {
    let count = || acquired_in(found, acquired).map(|offsets| offsets.end - offsets.start).sum::<i64>();
    found.size >= CUT_BYTES_MIN && 2 * count() < found.header.record_count.into()
}

/// Removes the other records from sparse batches, as compaction does. A batch of one key would otherwise travel once
/// for each of its records. A damaged batch stays whole, so that the client finds its wrong CRC.
fn cut(pieces: &[Piece], acquired: &[Acquired]) -> Bytes {
    let is_acquired = |offset: Offset| {
        let locked = acquired.get(acquired.partition_point(|locked| locked.offsets.end <= offset));
        locked.is_some_and(|locked| locked.offsets.contains(&offset))
    };
    let mut sent = Vec::new();
    for piece in pieces {
        for found in batch::batches(piece.bytes()).map_while(Result::ok) {
            let whole = found.of(piece.bytes());
            let is_cut = is_sparse(&found, acquired) && (piece.is_checked || is_intact(&found, piece.bytes()));
            if is_cut && retain_ranges(whole, acquired_in(&found, acquired), &mut sent) {
                continue;
            }
            match is_cut.then(|| {
                retain(whole, CUT_DECOMPRESSED_BYTES_MAX, KeyMemory::Leased, None, |record| is_acquired(record.offset))
            }) {
                Some(Ok(Retained::Changed(rest))) => sent.extend_from_slice(&rest),
                _ => sent.extend_from_slice(whole),
            }
        }
    }
    sent.into()
}
