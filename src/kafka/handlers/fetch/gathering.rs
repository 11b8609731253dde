//! Gathers the records of a fetch without holding up other requests.
//!
//! ```text
//! read what the page cache has ─→ enough? ─yes→ answer
//!        ↑                          ├─ records are on the disk ─→ one read on a thread of its own ─┐
//!        └──────────────────────────┴─ nothing is there yet ─→ park on the watcher ────────────────┘
//! ```

use super::emptied_end;
use super::round::{Failure, FetchRound, FetchRules, Limit};
use super::session::{DiskReadOutcome, Entry, PendingRead, Session};
use crate::authorize::fetch::FetchGate;
use crate::budget::{Budget, Lease};
use crate::context::RequestContext;
use crate::disk_reads::{NoResult, ReaderKind};
use crate::endpoints::ListenerRef;
use crate::errors::{self, Code};
use futures::FutureExt;
use highwater_ids::*;
use highwater_log::partition::reader::{Chunk, Remaining};
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_platform::disk::Reach;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::request::{FollowerState, ReadOutcome, ReadRequest};
use highwater_replica::watcher::Watcher;
use std::future::pending;
use std::slice;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// The most bytes of records in one answer, even if the client asks for more.
const FETCH_BYTES_MAX: usize = 55 << 20;
/// Bytes of records that a fetch may always have, however many replies wait to be written.
const FETCH_BYTES_FLOOR: usize = 1 << 20;
/// The most bytes of one read from the disk. A fetcher that asks for more gets it over several reads.
const DISK_READ_BYTES_MAX: usize = 8 << 20;
/// A fetch that copied this many bytes from the page cache lets other tasks run before it goes on.
const UNBROKEN_BYTES_MAX: usize = 1 << 20;
/// Each partition under ACLs counts as this many of those bytes, so that a fetch of denied partitions yields too.
const CHECK_BYTES: usize = 1 << 10;
/// After this time, a consumer that could be answered already begins no further read from the disk.
const DISK_PATIENCE: Duration = Duration::from_millis(100);
/// A fetch outside of a session waits this long for the disk if it has something to send. It waits longer, because no
/// later fetch would take the records.
const DISK_PATIENCE_ALONE: Duration = Duration::from_secs(2);
/// A fetch outside of a session waits this long for the disk if it has nothing to send. Clients give up after thirty
/// seconds.
const DISK_WAIT_ALONE: Duration = Duration::from_secs(20);
/// A follower that only has a new high watermark to learn waits this long for records to go with it.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(5);
/// Pause between two reads of a fetch that waits for many bytes.
const GATHER_PAUSE: Duration = Duration::from_millis(2);

/// From this version on, consumers know that followers may serve them (KIP-392).
pub(super) const WITH_RACK: i16 = 11;

/// The sender of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fetcher {
    Consumer,
    Follower { broker: BrokerId, epoch: BrokerEpoch },
}

/// Returns how many bytes of records one more fetch may hold. The number shrinks as unwritten replies grow.
pub(crate) fn allowance(reply_bytes: &Budget) -> usize {
    (reply_bytes.available() / 8).clamp(FETCH_BYTES_FLOOR, FETCH_BYTES_MAX)
}

/// Gathers the records of one fetch. It reads, and waits while there is not enough.
pub(super) struct Gathering<'a> {
    pub context: &'a RequestContext,
    pub fetcher: Fetcher,
    pub rules: FetchRules,
    /// The rack of a consumer that is to read from the nearest replica.
    pub rack: Option<String>,
    pub deadline: Instant,
    /// Whether the session outlasts this fetch.
    pub is_session_kept: bool,
}

impl Gathering<'_> {
    /// Returns the records, and a lease of the reply budget for their bytes. Adds to `waited` the time in which the
    /// fetch waited on purpose, and not for the disk.
    pub(crate) async fn run(&self, session: &mut Session, waited: &mut Duration) -> (FetchRound, Lease) {
        let mut round = FetchRound::new(self.rules);
        let mut held = self.context.services.state.reply_bytes.lease(0);
        let mut watcher = session.watcher.clone();
        if self.is_session_kept && watcher.is_none() {
            watcher = Some(self.subscribe(session));
        }
        // Take the marks before the read: a change after it sets a new mark.
        for token in watcher.iter().flat_map(|watcher| watcher.take()) {
            session.mark_hot(token);
        }
        let tokens = session.hot();
        self.read(&mut round, session, &tokens, watcher.as_ref()).await;
        // This fetch is an acknowledgement, so a high watermark has risen or will rise in a moment. An answer with only
        // that news would double the number of fetches.
        if let Some(watcher) = &watcher
            && round.has_only_high_watermarks(session)
            && (round.is_enough(session) || (!tokens.is_empty() && round.held_until().is_none()))
        {
            let parked_at = Instant::now();
            let until = (parked_at + HIGH_WATERMARK_LINGER).min(self.deadline);
            let _records_or_time_up = timeout_at(until, watcher.marked_hard()).await;
            *waited += parked_at.elapsed();
            self.read_marked(&mut round, session, watcher).await;
        }
        drop_needless_read(&round, session);
        let begun = Instant::now();
        let mut looks = 0;
        loop {
            held.resize(round.bytes());
            if self.wants_disk(&round, session, begun)
                && let Some(pending_read) = self.disk_read(&round, session)
            {
                match self.wait_for_disk(&mut round, session, pending_read, watcher.as_ref(), begun).await {
                    AfterDiskWait::ReadAgain => continue,
                    AfterDiskWait::AnswerNow => break,
                }
            }
            if round.is_enough(session) {
                break;
            }
            let parked_at = Instant::now();
            let deadline = self.deadline_of(&round, begun);
            if parked_at >= deadline {
                break;
            }
            let Some(watcher) = &watcher else {
                // A fetch outside of a session subscribes only when it must wait. It then reads again for changes in
                // between.
                let new = watcher.insert(self.subscribe(session)).clone();
                self.read(&mut round, session, &tokens, Some(&new)).await;
                continue;
            };
            // Records for a throttled follower may be held back, and no mark comes when they may go. Answer empty at
            // that time, so that the follower asks again.
            let held_back = round.held_until().map(Instant::from_std);
            let until = held_back.map_or(deadline, |held| held.min(deadline));
            let has_changed = timeout_at(until, self.changed(watcher)).await.is_ok();
            if has_changed && self.rules.min_bytes > 1 && looks > 0 {
                sleep_until((Instant::now() + GATHER_PAUSE).min(self.deadline)).await;
            }
            *waited += parked_at.elapsed();
            if !has_changed {
                break;
            }
            looks += 1;
            self.read_marked(&mut round, session, watcher).await;
        }
        let behind = if self.rules.is_follower { 0 } else { round.bytes_behind() };
        if behind > 0
            && let Some(pause) = self.context.services.state.catch_up.pause(behind, clock::now())
        {
            *waited += pause.saturating_sub(begun.elapsed());
            sleep_until(begun + pause).await;
        }
        (round, held)
    }

    /// A consumer whose records are being downloaded waits for `remote.fetch.max.wait.ms`, even if it asks for less.
    fn deadline_of(&self, round: &FetchRound, begun: Instant) -> Instant {
        let remote = self.context.services.local_partitions.remote();
        match remote.filter(|_| !self.rules.is_follower && round.waits_for_bucket()) {
            Some(remote) => self.deadline.max(begun + remote.bucket.config().fetch_max_wait),
            None => self.deadline,
        }
    }

    fn subscribe(&self, session: &mut Session) -> Arc<Watcher> {
        let watcher = if self.rules.is_follower { Watcher::new() } else { Watcher::of_consumer() };
        session.watcher.insert(watcher).clone()
    }

    /// Resolves once something changed that concerns this fetcher.
    async fn changed(&self, watcher: &Watcher) {
        if !self.rules.is_follower {
            return watcher.marked().await;
        }
        tokio::select! {
            () = watcher.marked_hard() => {}
            () = async { watcher.marked().await; sleep(HIGH_WATERMARK_LINGER).await } => {}
        }
    }

    async fn read_marked(&self, round: &mut FetchRound, session: &mut Session, watcher: &Arc<Watcher>) {
        let marked = watcher.take();
        marked.iter().for_each(|token| session.mark_hot(*token));
        self.read(round, session, &marked, Some(watcher)).await;
    }

    /// Reads the records that the page cache has, and lets other tasks run now and then.
    async fn read(
        &self,
        round: &mut FetchRound,
        session: &mut Session,
        tokens: &[u32],
        watcher: Option<&Arc<Watcher>>,
    ) {
        let image = self.context.services.quorum.image();
        let near = self
            .rack
            .as_deref()
            .map(|rack| brokers_in(&image, rack, ListenerRef::of(self.context)))
            .unwrap_or_default();
        let mut gate = FetchGate::new(self.context);
        let check_bytes = if gate.acl_revision().is_some() { CHECK_BYTES } else { 0 };
        let mut unbroken = 0;
        for token in tokens {
            if unbroken >= UNBROKEN_BYTES_MAX {
                unbroken = 0;
                tokio::task::yield_now().await;
            }
            let before = round.bytes();
            round.read(session, slice::from_ref(token), |token, entry, limit| {
                unbroken += check_bytes;
                let partition = self.partition(&mut gate, &image, entry)?;
                self.read_one(&partition, &near, token, entry, limit, watcher)
            });
            unbroken += round.bytes().saturating_sub(before);
        }
    }

    fn read_one(
        &self,
        partition: &Arc<Partition>,
        near: &[BrokerId],
        token: u32,
        entry: &mut Entry,
        limit: Limit,
        watcher: Option<&Arc<Watcher>>,
    ) -> Result<ReadOutcome, Failure> {
        // Subscribe before the read, so that no change falls in between.
        if let Some(watcher) = watcher.filter(|_| !std::ptr::eq(entry.watched.as_ptr(), Arc::as_ptr(partition))) {
            partition.watch(watcher, token);
            entry.watched = Arc::downgrade(partition);
        }
        let request = self.request(entry, limit);
        if let Some(elsewhere) = partition.redirect(&request, near) {
            return Ok(elsewhere);
        }
        let outcome = partition.read_for_fetch(&request).map_err(|error| failure(partition.id, &error))?;
        Ok(self.adapt(outcome, partition, entry))
    }

    /// Gives the records the form that the client can read, and notes their partition in the entry.
    fn adapt(&self, mut outcome: ReadOutcome, partition: &Arc<Partition>, entry: &mut Entry) -> ReadOutcome {
        if !outcome.chunk.bytes.is_empty() && !std::ptr::eq(entry.source.as_ptr(), Arc::as_ptr(partition)) {
            entry.source = Arc::downgrade(partition);
        }
        if self.fetcher == Fetcher::Consumer
            && let Some(bytes) =
                emptied_end::stand_in(self.context.version, entry.position.offset, &outcome.chunk.bytes)
        {
            outcome.chunk.bytes = bytes;
        }
        outcome
    }

    /// Finds the partition of an entry, if the client may read it.
    fn partition(&self, gate: &mut FetchGate<'_>, image: &Image, entry: &Entry) -> Result<Arc<Partition>, Failure> {
        let topic = gate.topic(image, &entry.topic).map_err(missing_partition)?;
        if !usize::try_from(entry.partition).is_ok_and(|index| index < topic.partitions.len()) {
            return Err(missing_partition(Code::UnknownTopicOrPartition));
        }
        let id = TopicPartition::new(topic.id, entry.partition);
        self.context.services.local_partitions.get(id).ok_or_else(|| failure(id, &PartitionError::NotHosted))
    }

    fn request(&self, entry: &Entry, limit: Limit) -> ReadRequest {
        let follower = match self.fetcher {
            Fetcher::Consumer => None,
            Fetcher::Follower { broker, epoch } => Some(FollowerState {
                broker,
                broker_epoch: epoch,
                last_fetched_epoch: entry.position.last_fetched_epoch,
                log_start: entry.position.log_start,
                refused: entry.position.refused,
                fills: entry.position.fills,
                compaction: entry.position.compaction,
            }),
        };
        ReadRequest {
            offset: entry.position.offset,
            max_bytes: limit.max_bytes,
            at_least_one: limit.at_least_one,
            current_leader_epoch: entry.position.current_leader_epoch,
            read_committed: self.rules.read_committed,
            any_replica: self.fetcher == Fetcher::Consumer && self.context.version >= WITH_RACK,
            follower,
        }
    }
}

/// Why a fetch that waited for the disk goes on.
enum AfterDiskWait {
    /// There is something new to read.
    ReadAgain,
    /// The fetch answers with the records that it has. The session's next fetch takes those from the disk.
    AnswerNow,
}

impl Gathering<'_> {
    /// Whether to read records from the disk before the answer. A follower that has something to learn begins such a
    /// read but does not wait for it, because producers may wait for that follower.
    fn wants_disk(&self, round: &FetchRound, session: &Session, begun: Instant) -> bool {
        !round.is_enough(session) || self.rules.is_follower || (!round.is_full() && begun.elapsed() < DISK_PATIENCE)
    }

    /// Returns the read for the first partition whose records are on the disk. Begins it if it is not under way.
    fn disk_read(&self, round: &FetchRound, session: &mut Session) -> Option<PendingRead> {
        let token = round.on_disk(session, !round.is_enough(session))?;
        let entry = session.entry(token)?;
        let (position, limit) = (entry.position, round.limit_in_place(session, token)?);
        if limit.max_bytes == 0 && !limit.at_least_one {
            return None;
        }
        // Errors of this partition were answered before the read. An error here only means that things have changed
        // since.
        let image = self.context.services.quorum.image();
        let partition = self.partition(&mut FetchGate::new(self.context), &image, entry).ok()?;
        let (id, request) = (partition.id, self.request(entry, limit));
        if let Some(pending_read) =
            session.pending_read.take_if(|one| (one.token, one.partition, one.position) == (token, id, position))
        {
            return Some(pending_read);
        }
        let reply_bytes = self.context.services.state.reply_bytes.clone();
        let reader = if self.rules.is_follower { ReaderKind::Follower } else { ReaderKind::Consumer };
        if reader == ReaderKind::Consumer {
            self.context.services.state.catch_up.note_disk_read(clock::now());
        }
        let read = self.context.services.state.disk_reads.begin(reader, move || -> DiskReadOutcome {
            let max_bytes = request.max_bytes.min(allowance(&reply_bytes)).min(DISK_READ_BYTES_MAX);
            let mut held = reply_bytes.lease(max_bytes);
            let outcome = partition.read_late(&ReadRequest { max_bytes, ..request });
            held.resize(outcome.as_ref().map_or(0, |outcome| outcome.chunk.bytes.len()));
            (outcome, held)
        });
        Some(PendingRead { token, partition: id, position, read })
    }

    async fn wait_for_disk(
        &self,
        round: &mut FetchRound,
        session: &mut Session,
        mut pending_read: PendingRead,
        watcher: Option<&Arc<Watcher>>,
        begun: Instant,
    ) -> AfterDiskWait {
        // The read has finished since an earlier fetch of the session.
        if let Some(read) = (&mut pending_read.read).now_or_never() {
            self.take(round, session, pending_read.token, read);
            return AfterDiskWait::ReadAgain;
        }
        let is_enough = round.is_enough(session);
        if is_enough && self.rules.is_follower {
            session.pending_read = Some(pending_read);
            return AfterDiskWait::AnswerNow;
        }
        // Only a session that is kept has a next fetch that can take the records.
        let late = sleep_until(match (self.is_session_kept, is_enough) {
            (true, true) => begun + DISK_PATIENCE,
            (true, false) => self.deadline,
            (false, true) => begun + DISK_PATIENCE_ALONE,
            (false, false) => begun + DISK_WAIT_ALONE,
        });
        let changed = async {
            match watcher.filter(|_| self.rules.is_follower) {
                Some(watcher) => self.changed(watcher).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            read = &mut pending_read.read => {
                self.take(round, session, pending_read.token, read);
                AfterDiskWait::ReadAgain
            }
            () = changed => {
                session.pending_read = Some(pending_read);
                if let Some(watcher) = watcher {
                    self.read_marked(round, session, watcher).await;
                }
                AfterDiskWait::ReadAgain
            }
            () = late => {
                session.pending_read = Some(pending_read);
                AfterDiskWait::AnswerNow
            }
        }
    }

    /// Puts the records from the disk into the answer. Leadership and the high watermark are checked again, because
    /// they may have changed during the read.
    fn take(&self, round: &mut FetchRound, session: &mut Session, token: u32, read: Result<DiskReadOutcome, NoResult>) {
        // The records waited for too long and were dropped, so the partition is read again.
        let (Ok(_) | Err(NoResult::Stopping)) = &read else { return };
        let Some(limit) = round.limit_in_place(session, token) else { return };
        let image = self.context.services.quorum.image();
        round.replace(session, token, limit, |entry| {
            let partition = self.partition(&mut FetchGate::new(self.context), &image, entry)?;
            let failed = |error: PartitionError| failure(partition.id, &error);
            // The node is stopping, so its clients must find the next leader.
            let (outcome, _held) = read.map_err(|_| failed(PartitionError::NotHosted))?;
            let outcome = self.adapt(outcome.map_err(failed)?, &partition, entry);
            if outcome.chunk.bytes.is_empty() {
                return Ok(outcome);
            }
            let nothing = Limit { max_bytes: 0, at_least_one: false };
            let now = partition.read_within(Reach::PageCache, &self.request(entry, nothing)).map_err(failed)?;
            if now.diverging.is_some() {
                return Ok(now);
            }
            let fits = limit.at_least_one || outcome.chunk.bytes.len() <= limit.max_bytes;
            let chunk = if fits { outcome.chunk } else { Chunk { rest: Remaining::AboveLimit, ..Chunk::default() } };
            Ok(ReadOutcome { chunk, held_until: None, ..now })
        });
    }
}

/// Drops a read from the disk if the page cache has its records by now, or if the fetcher no longer wants them.
fn drop_needless_read(round: &FetchRound, session: &mut Session) {
    if let Some(one) = session.pending_read.take() {
        let is_wanted = session.entry(one.token).is_some_and(|entry| entry.position == one.position);
        session.pending_read = (is_wanted && round.is_on_disk(one.token)).then_some(one);
    }
}

/// Returns the live brokers of a rack that the consumer can reach: those with the listener that it came in on.
pub(super) fn brokers_in(image: &Image, rack: &str, listener: ListenerRef<'_>) -> Vec<BrokerId> {
    let near = image.brokers.iter().filter(|(_, broker)| {
        broker.is_active() && broker.registration.rack.as_deref() == Some(rack) && listener.endpoint(broker).is_some()
    });
    near.map(|(id, _)| *id).collect()
}

/// Returns the failure of a partition that does not exist.
pub(super) fn missing_partition(code: Code) -> Failure {
    Failure { code, id: None, hint: None, log_start: Offset(-1), is_beyond_end: false }
}

pub(super) fn failure(id: TopicPartition, error: &PartitionError) -> Failure {
    let log_start = match error {
        PartitionError::OutOfRange { start, .. } | PartitionError::MovedToBucket { local_start: start } => *start,
        _ => Offset(-1),
    };
    let is_beyond_end = matches!(error, PartitionError::OutOfRange { asked, start, end } if asked > start.max(end));
    Failure { code: errors::partition(error), id: Some(id), hint: errors::leader_hint(error), log_start, is_beyond_end }
}
