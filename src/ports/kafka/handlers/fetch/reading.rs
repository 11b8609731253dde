//! Reads the partitions of a fetch. Records that only the disk has are loaded on another thread.

use super::emptied_end;
use super::round::{Failure, FetchRound, Limit};
use super::session::{DiskReadOutcome, Entry, PendingRead, Session};
use crate::authorize::fetch::FetchGate;
use crate::context::RequestContext;
use crate::disk_reads::{NoResult, ReaderKind};
use crate::endpoints::ListenerRef;
use crate::errors::{self, Code};
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::partition::read::ColdRead;
use highwater_replica::partition::read::reader::{EmptyBatches, LoadedChunk};
use highwater_replica::request::{FollowerState, ReadOutcome, ReadRequest};
use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

/// The most bytes of one read from the disk. A fetcher that asks for more gets it over several reads.
const DISK_READ_BYTES_MAX: usize = 8 << 20;
/// A fetch that copied this many bytes from the page cache lets other tasks run before it goes on.
const UNBROKEN_BYTES_MAX: usize = 1 << 20;
/// Each partition under ACLs counts as this many of those bytes, so that a fetch of denied partitions yields too.
const CHECK_BYTES: usize = 1 << 10;

/// From this version on, consumers know that followers may serve them (KIP-392).
pub(super) const WITH_RACK: i16 = 11;

/// The sender of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fetcher {
    Consumer,
    Follower { broker: BrokerId, epoch: BrokerEpoch },
}

/// The reads of one fetch.
pub(super) struct Reading<'a> {
    context: &'a RequestContext,
    fetcher: Fetcher,
    read_committed: bool,
    /// The rack of a consumer that is to read from the nearest replica.
    rack: Option<&'a str>,
    /// The reads that load the records which were left on the disk, by the session's tokens.
    cold: BTreeMap<u32, Arc<(Arc<Partition>, ColdRead)>>,
}

impl<'a> Reading<'a> {
    pub(super) fn new(
        context: &'a RequestContext,
        fetcher: Fetcher,
        read_committed: bool,
        rack: Option<&'a str>,
    ) -> Reading<'a> {
        Reading { context, fetcher, read_committed, rack, cold: BTreeMap::new() }
    }

    /// Reads the records that are in memory, and lets other tasks run now and then.
    pub(super) async fn read(&mut self, round: &mut FetchRound, session: &mut Session, tokens: &[u32]) {
        let (image, watcher) = (self.context.services.quorum.image(), session.watcher.clone());
        let near = self.rack.map(|rack| brokers_in(&image, rack, ListenerRef::of(self.context))).unwrap_or_default();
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
                // Subscribe before the read, so that no change falls in between.
                if let Some(watcher) = watcher.as_ref().filter(|_| entry.watched.as_ptr() != Arc::as_ptr(&partition)) {
                    partition.watch(watcher, token);
                    entry.watched = Arc::downgrade(&partition);
                }
                let request = self.request(entry, limit);
                match partition.redirect(&request, &near) {
                    Some(elsewhere) => Ok(elsewhere),
                    None => self.fetch(&partition, token, entry, &request, None),
                }
            });
            unbroken += round.bytes().saturating_sub(before);
        }
    }

    /// Makes the session's pending read the one for this partition, unless an earlier fetch has begun it already.
    pub(super) fn begin_disk_read(&self, session: &mut Session, token: u32, limit: Limit) {
        let (entry, cold) = session.entry(token).zip(self.cold.get(&token)).expect("records on the disk have a read");
        let (partition, position) = (cold.0.id, entry.position);
        let is_same = |one: &PendingRead| (one.token, one.partition, one.position) == (token, partition, position);
        if session.pending_read.as_ref().is_some_and(is_same) {
            return;
        }
        let state = &self.context.services.state;
        let reader = if self.fetcher == Fetcher::Consumer { ReaderKind::Consumer } else { ReaderKind::Follower };
        if reader == ReaderKind::Consumer {
            state.catch_up.note_disk_read(clock::now());
        }
        let (cold, request, pools) = (cold.clone(), self.request(entry, limit), self.context.pools().clone());
        let memory = (!pools.is_of_brokers).then(|| pools.responses.clone());
        let read = state.disk_reads.begin_within(reader, cold.0.disk_number(), memory, move || -> DiskReadOutcome {
            let max_bytes = request.max_bytes.min(pools.fetch_allowance()).min(DISK_READ_BYTES_MAX);
            let mut held = pools.responses.charge(max_bytes);
            let (partition, cold) = &*cold;
            let loaded = cold.load(partition, &ReadRequest { max_bytes, ..request });
            held.resize(loaded.size_bytes());
            (loaded, held)
        });
        session.pending_read = Some(PendingRead { token, partition, position, read });
    }

    /// Puts the result of the session's pending read into the response.
    pub(super) fn take_loaded(
        &mut self,
        round: &mut FetchRound,
        session: &mut Session,
        result: Result<DiskReadOutcome, NoResult>,
    ) {
        let Some(PendingRead { token, partition: id, .. }) = session.pending_read.take() else { return };
        // Records that waited for too long were dropped, so the next wait loads them again.
        let is_expired = matches!(result, Err(NoResult::Expired));
        let Some(limit) = round.limit_in_place(session, token).filter(|_| !is_expired) else { return };
        let image = self.context.services.quorum.image();
        round.replace(session, token, limit, |entry| {
            let partition = self.partition(&mut FetchGate::new(self.context), &image, entry)?;
            // The node is stopping, so its clients must find the next leader.
            let (loaded, _held) = result.map_err(|_| failure(id, &PartitionError::NotHosted))?;
            // The name of a deleted topic may lead to a new one by now.
            let loaded = (partition.id == id).then_some(loaded);
            self.fetch(&partition, token, entry, &self.request(entry, limit), loaded)
        });
    }

    /// Reads one partition, and gives its records the form that the client can read.
    fn fetch(
        &mut self,
        partition: &Arc<Partition>,
        token: u32,
        entry: &mut Entry,
        request: &ReadRequest,
        loaded: Option<LoadedChunk>,
    ) -> Result<ReadOutcome, Failure> {
        let is_copy = self.context.is_replica_listener && entry.position.fills;
        let empty_batches = if is_copy { EmptyBatches::Kept } else { EmptyBatches::Skipped };
        let (mut outcome, cold) =
            partition.fetch_with(request, empty_batches, loaded).map_err(|error| failure(partition.id, &error))?;
        match cold {
            Some(cold) => self.cold.insert(token, Arc::new((partition.clone(), cold))),
            None => self.cold.remove(&token),
        };
        if !outcome.chunk.bytes.is_empty() && !std::ptr::eq(entry.source.as_ptr(), Arc::as_ptr(partition)) {
            entry.source = Arc::downgrade(partition);
        }
        if self.fetcher == Fetcher::Consumer
            && !is_copy
            && let Some(bytes) =
                emptied_end::stand_in(self.context.version, entry.position.offset, &outcome.chunk.bytes)
        {
            outcome.chunk.bytes = bytes;
        }
        Ok(outcome)
    }

    /// Finds the partition of an entry, if the client may read it.
    fn partition(&self, gate: &mut FetchGate<'_>, image: &Image, entry: &Entry) -> Result<Arc<Partition>, Failure> {
        let topic = gate.topic(image, &entry.topic).map_err(missing_partition)?;
        if !usize::try_from(entry.partition).is_ok_and(|index| index < topic.partitions.len()) {
            return Err(missing_partition(Code::UnknownTopicOrPartition));
        }
        let id = TopicPartition::new(topic.id, entry.partition);
        let local = &self.context.services.local_partitions;
        local.get(id).ok_or_else(|| {
            if let Fetcher::Follower { broker, .. } = self.fetcher {
                local.follower_missed(broker, id);
            }
            failure(id, &PartitionError::NotHosted)
        })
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
                empties: entry.position.empties,
                compaction: entry.position.compaction,
            }),
        };
        ReadRequest {
            offset: entry.position.offset,
            max_bytes: limit.max_bytes,
            at_least_one: limit.at_least_one,
            current_leader_epoch: entry.position.current_leader_epoch,
            read_committed: self.read_committed,
            any_replica: self.fetcher == Fetcher::Consumer && self.context.version >= WITH_RACK,
            follower,
        }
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
