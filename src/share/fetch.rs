//! Acquires records for one ShareFetch.

use super::error::ShareError;
use super::machine::Claim;
use super::partition::{PartitionState, Phase, SharePartition};
use super::read_ahead::Found;
use super::types::{Acquired, Rules};
use super::window::{Stretch, Window};
use bytes::Bytes;
use highwater_ids::Offset;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::sync::Notify;

/// The most reads from the page cache in one attempt. Its thread serves other clients, and it holds the lock.
const READS_MAX: usize = 2;
/// Smaller responses are copied, so that an unread one does not keep a whole window in memory.
const COPIED_BYTES_MAX: usize = 64 << 10;

static TICKETS: AtomicU64 = AtomicU64::new(0);

/// The limits of one fetch over all its partitions, and the signal that wakes it.
pub struct Fetch {
    claim: Claim,
    bytes: usize,
    bytes_max: usize,
    /// The place in the queues of waiting fetches.
    ticket: u64,
    began: Instant,
    signal: Arc<Notify>,
}

impl Fetch {
    /// `is_exact` is the acquire mode `record_limit`. The first batch is returned even if it exceeds `bytes_max`.
    pub fn new(member: Arc<str>, records_max: i64, is_exact: bool, bytes_max: usize) -> Fetch {
        Fetch {
            claim: Claim::new(member, records_max, is_exact),
            bytes: 0,
            bytes_max,
            ticket: TICKETS.fetch_add(1, Ordering::Relaxed),
            began: clock::now(),
            signal: Arc::default(),
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_full(&self) -> bool {
        self.claim.is_full()
    }

    /// Resolves when one of the partitions may have records.
    pub async fn woken(&self) {
        self.signal.notified().await;
    }
}

/// The state of a partition after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It has no further records for this fetch now.
    Done,
    /// Its state or its records are being read.
    Reading,
    /// It has records, but must first renew its lease with the coordinator.
    AwaitsLease,
}

/// One partition of a fetch. It keeps its place in the partition's queue until it is dropped.
pub struct PartitionFetch {
    share: Arc<SharePartition>,
    ticket: u64,
    delivery: Delivery,
}

/// The batches and locks of one partition in a response. Both ascend.
#[derive(Default)]
struct Delivery {
    /// Windows, and the bytes in each that are sent.
    pieces: Vec<(Bytes, Range<usize>)>,
    last_batch: Option<Offset>,
    acquired: Vec<Acquired>,
}

impl PartitionFetch {
    pub fn new(share: Arc<SharePartition>, fetch: &Fetch) -> PartitionFetch {
        PartitionFetch { share, ticket: fetch.ticket, delivery: Delivery::default() }
    }

    /// Acquires the records that are at hand, and queues the fetch for more.
    pub fn attempt(&mut self, fetch: &mut Fetch, rules: &Rules) -> Result<Progress, ShareError> {
        let (share, delivery) = (&*self.share, &mut self.delivery);
        share.update(|state| {
            state.used_at = clock::now();
            state.configure(rules);
            let progress = match state.phase {
                Phase::Closed(ref reason) => return Err(reason.clone()),
                Phase::Loading => Progress::Reading,
                Phase::Serving => acquire(share, state, fetch, delivery)?,
            };
            if !fetch.is_full() {
                state.waiters.insert(fetch.ticket, fetch.signal.clone());
            }
            Ok(progress)
        })
    }

    pub fn has_records(&self) -> bool {
        !self.delivery.acquired.is_empty()
    }

    /// Returns whole batches, and the records in them that the member has locked.
    pub fn finish(mut self) -> (Bytes, Vec<Acquired>) {
        let Delivery { pieces, acquired, .. } = std::mem::take(&mut self.delivery);
        let batches = match &pieces[..] {
            [(window, sent)] if sent.len() > COPIED_BYTES_MAX => window.slice(sent.clone()),
            _ => pieces.iter().map(|(window, sent)| &window[sent.clone()]).collect::<Vec<_>>().concat().into(),
        };
        (batches, acquired)
    }
}

impl Drop for PartitionFetch {
    fn drop(&mut self) {
        self.share.update(|state| {
            state.waiters.remove(&self.ticket);
            state.wake_one();
        });
    }
}

fn acquire(
    share: &SharePartition,
    state: &mut PartitionState,
    fetch: &mut Fetch,
    delivery: &mut Delivery,
) -> Result<Progress, ShareError> {
    share.follow_log(state)?;
    let (rules, now) = (state.rules, state.used_at);
    if !state.machine.has_work(state.readable_end, &rules) {
        return Ok(Progress::Done);
    }
    if !state.lease.is_some_and(|lease| lease.covers(fetch.began, now)) && !bugs::is(Bug::ConfirmBeforeStore) {
        state.machine.raise_version();
        return Ok(Progress::AwaitsLease);
    }
    let (mut progress, mut reads) = (Progress::Done, 0);
    let mut next = delivery.acquired.last().map_or(Offset::ZERO, |last| last.offsets.end);
    while !fetch.is_full() {
        let Some(from) = state.machine.next_offset(next, &rules).filter(|from| *from < state.readable_end) else {
            break;
        };
        next = from;
        let Some(window) = state.read_ahead.window_at(from) else {
            reads += 1;
            if reads > READS_MAX && !delivery.acquired.is_empty() {
                break;
            }
            let Some(ended) = read(share, state, from, reads <= READS_MAX)? else { continue };
            progress = ended;
            break;
        };
        match window.stretch_from(from) {
            None => state.machine.skip(from..window.offsets.end),
            Some(stretch) if from < stretch.offsets.start => state.machine.skip(from..stretch.offsets.start),
            Some(stretch) => {
                let bytes = if delivery.last_batch == Some(stretch.batch_offset) { 0 } else { stretch.batch.len() };
                if bytes > 0 && fetch.bytes > 0 && fetch.bytes + bytes > fetch.bytes_max {
                    fetch.claim.fill();
                } else if let Some(locked) =
                    state.machine.acquire(from..stretch.offsets.end, &mut fetch.claim, &rules, now)
                {
                    fetch.bytes += bytes;
                    delivery.add(window, stretch, locked);
                }
            }
        }
    }
    state.read_ahead.trim(state.machine.next_offset(Offset::ZERO, &rules).unwrap_or(state.machine.end()));
    Ok(progress)
}

/// Brings the batches at `from` into memory, or leaves that to the driver. Returns `None` if they are there now.
fn read(
    share: &SharePartition,
    state: &mut PartitionState,
    from: Offset,
    may_read_here: bool,
) -> Result<Option<Progress>, ShareError> {
    if let Some(error) = state.read_error.take() {
        return Err(error);
    }
    if state.disk_read.is_some() {
        return Ok(Some(Progress::Reading));
    }
    let wanted =
        state.read_ahead.plan(from, from < state.machine.end(), share.leader_epoch, state.rules.read_committed);
    let found = if may_read_here { wanted.run(&share.source, false)? } else { Found::OnDisk };
    Ok(match found {
        Found::Window(window) => {
            state.read_ahead.keep(&wanted, window);
            None
        }
        Found::OnDisk => {
            state.disk_read = Some(wanted);
            share.wants_read.notify_one();
            Some(Progress::Reading)
        }
        Found::InBucket => Some(Progress::Reading),
        Found::Nothing => Some(Progress::Done),
    })
}

impl Delivery {
    fn add(&mut self, window: &Window, stretch: &Stretch, locked: Acquired) {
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
}
