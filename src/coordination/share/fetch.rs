//! Acquires records for one ShareFetch.

use super::claim::Claim;
use super::delivery::Delivery;
use super::error::ShareError;
use super::partition::{PartitionState, Phase, SharePartition};
use super::read_ahead::{Found, SCATTERED_READ_BYTES, Waits, may_lend_windows};
use super::types::Rules;
use highwater_ids::Offset;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::sync::Notify;

/// The most reads from the page cache in one attempt. Its thread serves other clients, and it holds the lock.
const READS_MAX: usize = 2;
/// The most bytes that one attempt reads besides those, for records that have waited for a retry or for their key.
const SCATTERED_BYTES_MAX: usize = 2 << 20;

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// It has no further records for this fetch now.
    Done,
    /// Its records are being read from the disk or the bucket.
    Reading,
    /// Its state or the keys of its records are being read, which is soon done.
    Loading,
    /// It has records, but must first renew its lease with the coordinator.
    AwaitsLease,
}

/// One partition of a fetch. It keeps its place in the partition's queue until it is dropped.
pub struct PartitionFetch {
    share: Arc<SharePartition>,
    ticket: u64,
    /// `None` after [`PartitionFetch::finish`].
    delivery: Option<Delivery>,
}

impl PartitionFetch {
    pub fn new(share: Arc<SharePartition>, fetch: &Fetch) -> PartitionFetch {
        let delivery = Some(Delivery::new(share.clone(), fetch.claim.member.clone()));
        PartitionFetch { share, ticket: fetch.ticket, delivery }
    }

    /// Acquires the records that are at hand, and queues the fetch for more. Unless it `may_acquire`, it only renews
    /// the lease that it will need for that.
    pub fn attempt(&mut self, fetch: &mut Fetch, rules: &Rules, may_acquire: bool) -> Result<Progress, ShareError> {
        let (share, delivery) = (&*self.share, self.delivery.as_mut().filter(|_| may_acquire));
        share.update(|state| {
            state.used_at = clock::now();
            state.configure(rules);
            let progress = match state.phase {
                Phase::Closed(ref reason) => return Err(reason.clone()),
                Phase::Loading => Progress::Loading,
                Phase::Serving => match (obstacle(share, state, fetch)?, delivery) {
                    (None, Some(delivery)) => acquire(share, state, fetch, delivery)?,
                    (obstacle, _) => obstacle.unwrap_or(Progress::Done),
                },
            };
            if !fetch.is_full() {
                state.waiters.insert(fetch.ticket, fetch.signal.clone());
            }
            Ok(progress)
        })
    }

    pub fn has_records(&self) -> bool {
        self.delivery.as_ref().is_some_and(|delivery| delivery.end().is_some())
    }

    /// Leaves the partition's queue. Returns the acquired records, if there are any.
    pub fn finish(mut self) -> Option<Delivery> {
        self.delivery.take().filter(|delivery| delivery.end().is_some())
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

/// Returns the reason why the fetch can acquire nothing now, if there is one. Begins to renew an old lease.
fn obstacle(share: &SharePartition, state: &mut PartitionState, fetch: &Fetch) -> Result<Option<Progress>, ShareError> {
    let member = &fetch.claim.member;
    if state.machine.has_stranded(member) {
        // A locked record whose key is unknown stops the whole partition.
        let is_stopped = state.key_problem.is_some() && state.machine.unread_keys().is_some();
        let gone_end = if is_stopped { state.machine.end() } else { share.source.status().log_start };
        state.machine.end_stranded(member, Offset::ZERO..gone_end, &state.rules, state.used_at);
    }
    share.follow_log(state)?;
    if state.machine.unread_keys().is_some() {
        return Ok(Some(Progress::Loading));
    }
    if !state.machine.has_work(state.readable_end, &state.rules) && !state.machine.has_stranded(member) {
        return Ok(Some(Progress::Done));
    }
    if !state.lease.is_some_and(|lease| lease.covers(fetch.began, state.used_at)) && !bugs::is(Bug::ConfirmBeforeStore)
    {
        state.machine.raise_version();
        return Ok(Some(Progress::AwaitsLease));
    }
    Ok(None)
}

fn acquire(
    share: &SharePartition,
    state: &mut PartitionState,
    fetch: &mut Fetch,
    delivery: &mut Delivery,
) -> Result<Progress, ShareError> {
    let (rules, now) = (state.rules, state.used_at);
    let (mut progress, mut reads, mut scattered_bytes) = (Progress::Done, 0, 0);
    let mut next = delivery.end().unwrap_or(Offset::ZERO);
    while !fetch.is_full() {
        let from = state.machine.next_offset(next, &fetch.claim, &rules);
        let Some(from) = from.filter(|from| *from < state.readable_end) else { break };
        next = from;
        let is_new = from == state.machine.end();
        let is_keyed = is_new && rules.is_ordered;
        let Some(window) = state.read_ahead.window_at(from, is_keyed) else {
            if !is_new && rules.defers() && state.machine.runs().at(from).is_some_and(|run| run.is_available()) {
                // Records that have waited must not keep new ones from the fetch, however slow their reads are.
                let has_budget = scattered_bytes < SCATTERED_BYTES_MAX;
                let is_left_out = !has_budget && delivery.end().is_some();
                match if is_left_out { Some(Progress::Done) } else { read(share, state, from, has_budget)? } {
                    Some(ended) => (progress, next) = (ended, state.machine.end()),
                    None => {
                        let size = state.read_ahead.window_at(from, false).map_or(0, |window| window.size());
                        scattered_bytes += size.max(SCATTERED_READ_BYTES);
                    }
                }
                continue;
            }
            reads += 1;
            if reads > READS_MAX && delivery.end().is_some() {
                break;
            }
            let Some(ended) = read(share, state, from, reads <= READS_MAX)? else { continue };
            progress = progress.max(if is_keyed && ended == Progress::Reading { Progress::Loading } else { ended });
            break;
        };
        match window.stretch_from(from) {
            Some(stretch) if stretch.offsets.start <= from => {
                let bytes = delivery.bytes_for(stretch);
                if bytes > 0 && fetch.bytes > 0 && fetch.bytes + bytes > fetch.bytes_max {
                    fetch.claim.fill();
                    break;
                }
                let locked = match is_keyed {
                    true => state.machine.acquire_keyed(window.key_at(from), &mut fetch.claim, &rules, now),
                    false => state.machine.acquire(from..stretch.offsets.end, &mut fetch.claim, &rules, now),
                };
                if let Some(locked) = locked {
                    fetch.bytes += bytes;
                    delivery.add(window, stretch, locked);
                }
            }
            later => {
                let gap = from..later.map_or(window.offsets.end, |stretch| stretch.offsets.start);
                state.machine.end_stranded(&fetch.claim.member, gap.clone(), &rules, now);
                state.machine.skip(gap);
            }
        }
    }
    state.read_ahead.limit_spares();
    if !may_lend_windows() {
        delivery.release_windows();
    }
    let first_available = state.machine.runs().available_from(Offset::ZERO).next().map(|run| run.offsets.start);
    let wanted = first_available.into_iter().chain(state.machine.runs().first_stranded());
    state.read_ahead.trim(wanted.fold(state.machine.end(), Offset::min), state.machine.runs(), &rules);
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
    let wanted = state.read_ahead.plan(from, from < state.machine.end(), share.leader_epoch, &state.rules);
    let lane = usize::from(wanted.is_redelivery);
    if state.disk_reads[lane].is_some() {
        return Ok(Some(Progress::Reading));
    }
    let found = if may_read_here { wanted.run(&share.source, Waits::None)? } else { Found::OnDisk };
    Ok(match found {
        Found::Window(window) => {
            state.read_ahead.keep(&wanted, window, &state.rules);
            None
        }
        Found::OnDisk | Found::Compressed => {
            state.disk_reads[lane] = Some(wanted);
            share.wants_read[lane].notify_one();
            Some(Progress::Reading)
        }
        Found::InBucket => Some(Progress::Reading),
        Found::Nothing => Some(Progress::Done),
    })
}
