//! Finds and aborts hanging transactions: those that are open in a partition, and that no coordinator will end.
//!
//! ```text
//! open in a partition that this broker leads ─→ no coordinator has it unfinished ─→ still open ─→ it hangs
//! ```
//!
//! The order matters. A coordinator knows a transaction before its first batch, and finishes it after its last marker.
//! A deposed leader misses markers, and a deposed coordinator misses transactions, so the metadata is proved current.

use self::suspects::Suspects;
use super::coordinator::Coordinator;
use super::types::{Description, PartitionName};
use highwater_config::broker::BrokerConfigs;
use highwater_config::transaction::{HANGING_ABORT_AFTER, HANGING_CHECK_INTERVAL};
use highwater_ids::*;
use highwater_log::partition::transactions::types::ProducerState;
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_metadata::image::Image;
use highwater_platform::{clock, threads};
use highwater_replica::error::PartitionError;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::partition::Partition;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

mod suspects;

/// Producer ids in one question to the coordinators.
const ASKED_AT_ONCE: usize = 1_000;
/// How long an abort waits for its marker to be replicated.
const REPLICATION_WAIT: Duration = Duration::from_secs(5);
/// How long a search waits for partitions that this broker is just taking over, and the pause between its attempts.
const TAKEOVER_WAIT: Duration = Duration::from_secs(3);
const TAKEOVER_PAUSE: Duration = Duration::from_millis(50);
/// How often a recovered cluster looks for transactions that the lost nodes have left open.
const INHERITED_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HangingTransaction {
    pub topic: Arc<str>,
    pub partition: TopicPartition,
    pub producer: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub first_offset: Offset,
    /// When this replica took in the transaction's last batch.
    pub last_timestamp_ms: i64,
}

/// The result of a search on one broker.
#[derive(Debug)]
pub struct Report {
    pub hanging: Vec<HangingTransaction>,
    /// Partitions that the broker leads but does not serve. A transaction may hang there too.
    pub unsearched: Vec<PartitionName>,
}

#[derive(Debug, thiserror::Error)]
pub enum HangingError {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error("no open transaction begins at offset {first_offset} of this partition")]
    NoSuchTransaction { first_offset: Offset },
    #[error(
        "the transaction of '{transactional_id}' does not hang: its coordinator ends it, at the latest at its timeout"
    )]
    NotHanging { transactional_id: String },
    #[error("not all transaction coordinators answered; check the leaders of __transaction_state, and try again")]
    CoordinatorsUnavailable { unanswered: Vec<BrokerId> },
    #[error("this broker cannot confirm the current leaders; check that the controller has a quorum, and try again")]
    LeadersUnconfirmed,
    #[error("the abort marker is written, but not replicated yet; check the partition's in-sync replicas")]
    NotReplicated,
}

/// The search for hanging transactions in the partitions that this broker leads.
#[derive(Clone)]
pub struct Hanging {
    coordinator: Coordinator,
    partitions: LocalPartitions,
    count: Arc<AtomicU64>,
    aborted_total: Arc<AtomicU64>,
}

/// A transaction that was seen open.
struct Open {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    producer: ProducerState,
    first_offset: Offset,
}

/// The result of one look at all partitions of this broker.
#[derive(Default)]
struct Search {
    open: Vec<Open>,
    /// Partitions that answered as leaders.
    searched: BTreeSet<TopicPartition>,
}

/// Tells one open transaction from all others.
type OpenId = (TopicPartition, ProducerId, Offset);

impl Hanging {
    /// Starts the background check, which runs until `stop` is set.
    pub fn start(
        configs: &BrokerConfigs,
        coordinator: Coordinator,
        partitions: LocalPartitions,
        mut stop: watch::Receiver<bool>,
    ) -> Hanging {
        let interval = configs.get(HANGING_CHECK_INTERVAL);
        let suspects = Suspects::new(configs.get(HANGING_ABORT_AFTER));
        let hanging = Hanging { coordinator, partitions, count: Arc::default(), aborted_total: Arc::default() };
        let (checks, inherited) =
            (hanging.clone().keep_checking(interval, suspects), hanging.clone().abort_inherited());
        tokio::spawn(async move {
            tokio::select! {
                () = checks => {}
                () = inherited => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
        hanging
    }

    /// The number of hanging transactions at the last background check.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// The number of hanging transactions that this process has aborted, by policy or on request.
    pub fn aborted_total(&self) -> u64 {
        self.aborted_total.load(Ordering::Relaxed)
    }

    /// Returns the hanging transactions whose last batch is at least this old.
    pub async fn find(&self, older_than: Duration) -> Result<Report, HangingError> {
        let (mut open, unsearched) = self.search_all_led().await;
        let now_ms = clock::wall_ms();
        open.retain(|open| {
            Duration::from_millis(now_ms.saturating_sub(open.producer.last_timestamp_ms).max(0).unsigned_abs())
                >= older_than
        });
        Ok(Report { hanging: self.hanging_among(open).await?.iter().map(Open::describe).collect(), unsearched })
    }

    /// Aborts the transaction that begins at `first_offset`, if it hangs. Aborting any other could tear it.
    pub async fn abort(
        &self,
        partition: TopicPartition,
        first_offset: Offset,
    ) -> Result<HangingTransaction, HangingError> {
        let partition = self.partitions.get(partition).ok_or(PartitionError::NotHosted)?;
        let open = open_in(&partition)?.into_iter().find(|open| open.first_offset == first_offset);
        let open = open.ok_or(HangingError::NoSuchTransaction { first_offset })?;
        self.catch_up().await?;
        if let Some(owner) = open.owner(&self.unfinished(std::slice::from_ref(&open)).await?) {
            return Err(HangingError::NotHanging { transactional_id: owner.transactional_id.clone() });
        }
        self.write_abort(&open).await?;
        Ok(open.describe())
    }

    async fn keep_checking(self, interval: Duration, mut suspects: Suspects<OpenId>) {
        loop {
            tokio::time::sleep(interval).await;
            if let Err(error) = self.check(&mut suspects).await {
                logging::warn!(%error, "cannot check whether long transactions hang");
            }
            self.count.store(suspects.hanging_count() as u64, Ordering::Relaxed);
        }
    }

    /// Aborts the hanging transactions from before a recovery or a loss in `__transaction_state` at once, whatever the
    /// policy is. Their coordinator has lost its record of them, or their partition its marker.
    async fn abort_inherited(self) {
        let (mut searched_at, mut known_losses, mut open_at_loss) = (None, Vec::new(), BTreeSet::<OpenId>::new());
        loop {
            tokio::time::sleep(INHERITED_INTERVAL).await;
            let image = self.coordinator.peers().image();
            let losses = losses_of_state(&image);
            let is_new_loss = losses != known_losses;
            if (image.last_recovery().is_none() && !is_new_loss && open_at_loss.is_empty())
                || searched_at == Some(image.index)
            {
                continue;
            }
            let (mut open, unsearched) = self.search_all_led().await;
            open.retain(|open| {
                is_new_loss || open_at_loss.contains(&open.id()) || image.is_from_before_recovery(open.producer.id)
            });
            open_at_loss = open.iter().map(Open::id).collect();
            if unsearched.is_empty() {
                known_losses = losses;
            }
            searched_at = (open.is_empty() && unsearched.is_empty()).then_some(image.index);
            for open in self.hanging_among(open).await.unwrap_or_default() {
                if let Err(error) = self.abort(open.partition.id, open.first_offset).await {
                    logging::debug!(partition = ?open.partition, %error, "cannot abort a hanging transaction now");
                }
            }
        }
    }

    async fn check(&self, suspects: &mut Suspects<OpenId>) -> Result<(), HangingError> {
        let mut open = self.search().await.open;
        let lasting = suspects.note_open(open.iter().map(Open::id).collect());
        open.retain(|open| lasting.contains(&open.id()));
        let hanging = self.hanging_among(open).await?;
        let findings = suspects.note_hanging(hanging.iter().map(Open::id).collect(), clock::now());
        for open in hanging {
            if findings.new.contains(&open.id()) {
                logging::warn!(
                    partition = ?open.partition, producer = %open.producer.id, first_offset = %open.first_offset,
                    "a transaction hangs and holds up read_committed consumers; `highwater txn abort` ends it"
                );
            }
            if findings.due.contains(&open.id())
                && let Err(error) = self.abort(open.partition.id, open.first_offset).await
            {
                logging::warn!(partition = ?open.partition, %error, "cannot abort a hanging transaction now");
            }
        }
        Ok(())
    }

    /// Returns the open transactions, and the partitions that this broker leads but could not search. It waits a little
    /// for those, because a replica becomes leader a moment after the metadata says so.
    async fn search_all_led(&self) -> (Vec<Open>, Vec<PartitionName>) {
        let deadline = clock::now() + TAKEOVER_WAIT;
        loop {
            let image = self.coordinator.peers().image();
            let search = self.search().await;
            let unsearched = unsearched(&image, self.coordinator.broker, &search.searched);
            if unsearched.is_empty() || clock::now() >= deadline {
                return (search.open, unsearched);
            }
            tokio::time::sleep(TAKEOVER_PAUSE).await;
        }
    }

    /// Takes the lock of every partition, so it runs on a thread for blocking work.
    async fn search(&self) -> Search {
        let partitions = self.partitions.clone();
        let collect = move || {
            let mut search = Search::default();
            for partition in partitions.all() {
                if let Ok(open) = open_in(&partition) {
                    search.open.extend(open);
                    search.searched.insert(partition.id);
                }
            }
            search
        };
        threads::spawn_blocking(collect).await.unwrap_or_default()
    }

    async fn hanging_among(&self, mut open: Vec<Open>) -> Result<Vec<Open>, HangingError> {
        self.retain_ownerless(&mut open).await?;
        // That is rare, so only now the question is worth two Raft entries.
        if !open.is_empty() {
            self.catch_up().await?;
            self.retain_ownerless(&mut open).await?;
            let still_open: BTreeSet<OpenId> = self.search().await.open.iter().map(Open::id).collect();
            self.catch_up().await?;
            let leads = |open: &Open| self.coordinator.leadership.is_shown(open.partition.id, open.leader_epoch);
            open.retain(|open| still_open.contains(&open.id()) && leads(open));
        }
        open.sort_unstable_by_key(|open| (open.partition.topic.clone(), open.partition.id, open.first_offset));
        Ok(open)
    }

    async fn retain_ownerless(&self, open: &mut Vec<Open>) -> Result<(), HangingError> {
        let unfinished = self.unfinished(open).await?;
        open.retain(|open| open.owner(&unfinished).is_none());
        Ok(())
    }

    async fn catch_up(&self) -> Result<(), HangingError> {
        if self.coordinator.leadership.catch_up().await { Ok(()) } else { Err(HangingError::LeadersUnconfirmed) }
    }

    /// Asks all coordinators for the unfinished transactions of these producers.
    async fn unfinished(&self, open: &[Open]) -> Result<BTreeMap<ProducerId, Description>, HangingError> {
        let producers = Vec::from_iter(open.iter().map(|open| open.producer.id).collect::<BTreeSet<_>>());
        let mut unfinished = BTreeMap::new();
        for some in producers.chunks(ASKED_AT_ONCE) {
            let listing = self.coordinator.of_producers(some).await;
            if !listing.is_complete {
                return Err(HangingError::CoordinatorsUnavailable { unanswered: listing.unanswered });
            }
            let found = listing.transactions.into_iter().filter(|found| found.state.is_unfinished());
            unfinished.extend(found.map(|found| (found.producer.id, found)));
        }
        Ok(unfinished)
    }

    async fn write_abort(&self, open: &Open) -> Result<(), HangingError> {
        let outcome = open.partition.abort_transaction(&open.producer, open.leader_epoch)?;
        let outcome = outcome.ok_or(HangingError::NoSuchTransaction { first_offset: open.first_offset })?;
        self.aborted_total.fetch_add(1, Ordering::Relaxed);
        logging::warn!(
            partition = ?open.partition, producer = %open.producer.id, first_offset = %open.first_offset,
            "a hanging transaction is aborted"
        );
        let Some(wait) = outcome.wait else { return Ok(()) };
        match tokio::time::timeout(REPLICATION_WAIT, wait.0).await {
            Ok(Ok(replicated)) => Ok(replicated.map(drop)?),
            _ => Err(HangingError::NotReplicated),
        }
    }
}

/// Returns the epochs in which partitions of `__transaction_state` last lost records.
fn losses_of_state(image: &Image) -> Vec<LeaderEpoch> {
    let Some(topic) = image.topic_by_name(TRANSACTIONS_TOPIC) else { return Vec::new() };
    (0..)
        .take(topic.partitions.len())
        .filter_map(|number| image.last_loss(TopicPartition::new(topic.id, number)))
        .collect()
}

/// Returns the partitions that `broker` leads in the image, and that were not searched.
fn unsearched(image: &Image, broker: BrokerId, searched: &BTreeSet<TopicPartition>) -> Vec<PartitionName> {
    let is_led = |id: &TopicPartition| image.partition(*id).is_some_and(|partition| partition.leader == Some(broker));
    let name = |id: TopicPartition| {
        Some(PartitionName { topic: image.topics.get(&id.topic)?.name.as_str().into(), partition: id.partition })
    };
    image.partitions_on(broker).filter(|id| is_led(id) && !searched.contains(id)).filter_map(name).collect()
}

fn open_in(partition: &Arc<Partition>) -> Result<Vec<Open>, PartitionError> {
    let (leader_epoch, producers) = partition.open_transactions()?;
    let open = |producer: ProducerState| {
        Some(Open { partition: partition.clone(), leader_epoch, producer, first_offset: producer.transaction_start? })
    };
    Ok(producers.into_iter().filter_map(open).collect())
}

impl Open {
    fn id(&self) -> OpenId {
        (self.partition.id, self.producer.id, self.first_offset)
    }

    /// Returns the transaction whose marker will end this one. A marker of an older epoch would be refused.
    fn owner<'a>(&self, unfinished: &'a BTreeMap<ProducerId, Description>) -> Option<&'a Description> {
        let name = PartitionName { topic: self.partition.topic.clone(), partition: self.partition.id.partition };
        let found = unfinished.get(&self.producer.id);
        found.filter(|found| found.producer.epoch >= self.producer.epoch && found.partitions.contains(&name))
    }

    fn describe(&self) -> HangingTransaction {
        HangingTransaction {
            topic: self.partition.topic.clone(),
            partition: self.partition.id,
            producer: self.producer.id,
            producer_epoch: self.producer.epoch,
            first_offset: self.first_offset,
            last_timestamp_ms: self.producer.last_timestamp_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_replica::testing::image_at;

    #[test]
    fn a_partition_that_its_new_leader_does_not_serve_yet_is_missing_from_the_search() {
        let (mut image, leader, follower) = (image_at(1, 1, &[1, 2, 3], 0, 0, None), BrokerId(1), BrokerId(2));
        let partition = TopicPartition::new(image.topic_ids["t"], 0);
        for broker in [leader, follower] {
            image.replicas_on.entry(broker).or_default().insert(partition);
        }
        assert_eq!(unsearched(&image, leader, &BTreeSet::new()), [PartitionName { topic: "t".into(), partition: 0 }]);
        assert_eq!(unsearched(&image, leader, &BTreeSet::from([partition])), []);
        assert_eq!(unsearched(&image, follower, &BTreeSet::new()), [], "a follower has nothing to search");
    }
}
