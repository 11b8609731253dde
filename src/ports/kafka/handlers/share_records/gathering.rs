//! Acquires the records of a ShareFetch, and waits while there are not enough.

use super::checks::check_partition;
use crate::authorize::fetch::FetchGate;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::memory::{self, LITTLE_BYTES_MAX, PARKED_CHECK_INTERVAL, TURN};
use bytes::Bytes;
use highwater_budget::Lease;
use highwater_ids::TopicPartition;
use highwater_platform::backoff::Backoff;
use highwater_share::error::ShareError;
use highwater_share::fetch::{Fetch, PartitionFetch, Progress};
use highwater_share::sessions::SessionKey;
use highwater_share::types::{Acquired, Rules};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long an empty fetch waits for records that exist, however short its own wait is. Otherwise a client that never
/// waits would never get records that need the disk.
const PATIENCE: Duration = Duration::from_millis(500);
/// The same for a lease. A lease does not cover fetches that begin long after its write, so a fetch must outlast up to
/// two writes. Otherwise a slow coordinator would stop all delivery. Clients allow at least 10 s beyond their wait.
const LEASE_PATIENCE: Duration = Duration::from_secs(8);
/// The same if another partition has an error, because the client may have to turn to a new leader.
const PATIENCE_WITH_ERROR: Duration = Duration::from_millis(100);
/// How long a fetch with some records waits for partitions that are about to have more. Their leases are renewed
/// together, but not all in the same request.
const LINGER: Duration = Duration::from_millis(100);
/// The pauses between passes while a fetch is not queued at all its partitions.
const PAUSES: Backoff = Backoff::from_millis(5, 100);

pub(crate) struct Gathering<'a> {
    pub context: &'a RequestContext,
    pub key: &'a SessionKey,
    pub rules: Rules,
    pub fetch: Fetch,
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub max_wait: Duration,
}

/// The batches and locks of a partition, or its error.
pub(crate) type Gathered = Result<(Bytes, Vec<Acquired>), ErrorReply>;

struct Entry {
    id: TopicPartition,
    fetch: Option<PartitionFetch>,
    error: Option<ErrorReply>,
}

/// The reason why a pass over the partitions did not fill the fetch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shortage {
    NoRecords,
    RecordsComing,
    StateComing,
    LeaseComing,
    /// This broker's image may be a moment behind the coordinator's.
    NotMember,
}

impl Gathering<'_> {
    /// Returns the partitions that have records or an error. `held` then covers the records.
    pub(crate) async fn run(
        mut self,
        partitions: Vec<TopicPartition>,
        held: &mut Lease,
    ) -> Vec<(TopicPartition, Gathered)> {
        let (shares, key) = (&self.context.services.shares, self.key);
        let opened_by = shares.session_opened_by(key);
        let (pools, has_fetched_little) = (self.context.pools(), &self.context.throttle.has_fetched_little);
        // A request that only acknowledges must not wait behind fetches.
        if !self.fetch.is_full() && !partitions.is_empty() {
            *held = pools.lease_records(self.max_bytes, has_fetched_little.load(Relaxed)).await;
        }
        let began = Instant::now();
        let (mut deadline, mut pauses, mut linger_end) = (began + self.max_wait, PAUSES, None);
        let mut entries: Vec<Entry> = partitions.into_iter().map(|id| Entry { id, fetch: None, error: None }).collect();
        // Another connection may close or replace the session during a wait. Nobody would work on the records then.
        while opened_by.is_some() && shares.session_opened_by(key) == opened_by && self.has_current_rules() {
            let shortage = self.pass(&mut entries);
            let (bytes, now) = (self.fetch.bytes(), Instant::now());
            held.resize(bytes);
            if bytes > 0 {
                // The locks run while the fetch waits for `min_bytes`.
                deadline = deadline.min(now + self.rules.lock_duration / 10);
            }
            let has_error = entries.iter().any(|entry| entry.error.is_some());
            let patience = if shortage == Shortage::LeaseComing { LEASE_PATIENCE } else { PATIENCE };
            let (wanted, patience) = if has_error { (now, PATIENCE_WITH_ERROR) } else { (deadline, patience) };
            let has_enough = bytes >= self.min_bytes.max(1);
            let until = match shortage {
                Shortage::StateComing | Shortage::LeaseComing if has_enough => {
                    *linger_end.get_or_insert(now + LINGER.min(self.rules.lock_duration / 10))
                }
                _ if has_enough => now,
                Shortage::NoRecords | Shortage::NotMember => wanted,
                _ if bytes == 0 => wanted.max(began + patience),
                _ => wanted,
            };
            if self.fetch.is_full() || now >= until || entries.is_empty() {
                break;
            }
            if shortage != Shortage::NoRecords {
                let _woken_or_not = timeout_at(until.min(now + pauses.next_pause()), self.fetch.woken()).await;
            } else if timeout_at(until, self.is_woken()).await != Ok(true) {
                break;
            }
            if bytes == 0 {
                *held = pools.lease_records(self.max_bytes, true).await;
            } else if memory::is_short(&pools.responses) {
                break;
            } else {
                held.resize(self.max_bytes.max(bytes));
            }
        }
        held.resize(self.fetch.bytes());
        has_fetched_little.store(self.fetch.bytes() <= LITTLE_BYTES_MAX, Relaxed);
        // All partitions leave their queues before the first wait for a write.
        let finish = |Entry { id, fetch, error }| (id, fetch.and_then(PartitionFetch::finish), error);
        let finished: Vec<_> = entries.into_iter().map(finish).collect();
        let (deadline, mut gathered) = (Instant::now() + LEASE_PATIENCE, Vec::new());
        for (id, delivery, error) in finished {
            let records = match delivery {
                Some(delivery) => delivery.hand_over(deadline).await,
                None => None,
            };
            // With records, the next fetch finds the error again.
            gathered.extend(records.map(Ok).or(error.map(Err)).map(|outcome| (id, outcome)));
        }
        gathered
    }

    /// A pass gives its rules to the partitions. Outdated ones would turn a group's order or isolation off again.
    fn has_current_rules(&self) -> bool {
        let services = &self.context.services;
        services.shares.rules(&services.quorum.image(), &self.key.group) == self.rules
    }

    /// Waits for records. Returns false if the fetch must end, because others wait for its memory.
    async fn is_woken(&self) -> bool {
        let pools = self.context.pools();
        let (pool, interval) =
            if self.fetch.bytes() > 0 { (&pools.responses, TURN) } else { (&pools.handlers, PARKED_CHECK_INTERVAL) };
        tokio::select! {
            biased;
            () = self.fetch.woken() => true,
            () = memory::shortage(pool, interval) => false,
        }
    }

    /// Tries each partition once. ACLs and membership are checked again, because they may change during a wait.
    fn pass(&mut self, entries: &mut [Entry]) -> Shortage {
        let (services, SessionKey { group, member }) = (&self.context.services, self.key);
        let (image, mut gate) = (services.quorum.image(), FetchGate::new(self.context));
        let view = image.share_group(group);
        let is_other_kind = view.is_none() && image.groups.groups.contains_key(&**group);
        let is_member = view.is_some_and(|view| view.has_member(member)) && gate.may_read_group(group);
        let mut shortage = Shortage::NoRecords;
        for entry in entries.iter_mut().filter(|entry| entry.error.is_none()) {
            let attempted = check_partition(&mut gate, &image, entry.id).and_then(|()| {
                if is_other_kind {
                    return Err(ErrorReply::new(Code::GroupIdNotFound, "the group is not a share group"));
                }
                if !is_member {
                    // Leaving the queue passes a wake-up on to a member.
                    entry.fetch.take_if(|fetch| !fetch.has_records());
                    return services.shares.check_leader(entry.id).map(|()| Progress::Done).map_err(ErrorReply::from);
                }
                let fetch = match entry.fetch.take() {
                    Some(fetch) => fetch,
                    None => {
                        // The load chooses the start of a new partition, so it must not wait for a fetch with room.
                        let share = match services.shares.load(group, entry.id) {
                            // The fetch waits and tries again. After an error its client would ask again at once.
                            Err(ShareError::NoMemory(_)) => return Ok(Progress::Reading),
                            loaded => loaded?,
                        };
                        if self.fetch.is_full() {
                            return Ok(Progress::Done);
                        }
                        PartitionFetch::new(share, &self.fetch)
                    }
                };
                let fetch = entry.fetch.insert(fetch);
                if self.fetch.is_full() {
                    return Ok(Progress::Done);
                }
                // A partition must not lose its turn while it renews its lease, or a busy one would starve it. The
                // later ones renew theirs meanwhile.
                let may_acquire = shortage != Shortage::LeaseComing;
                Ok(fetch.attempt(&mut self.fetch, &self.rules, may_acquire)?)
            });
            match attempted {
                Ok(Progress::Done) => {}
                Ok(Progress::Reading) => shortage = shortage.max(Shortage::RecordsComing),
                Ok(Progress::Loading) => shortage = shortage.max(Shortage::StateComing),
                Ok(Progress::AwaitsLease) => shortage = Shortage::LeaseComing,
                Err(error) => entry.error = Some(error),
            }
        }
        if is_member { shortage } else { Shortage::NotMember }
    }
}
