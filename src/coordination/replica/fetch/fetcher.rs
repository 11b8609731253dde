//! The follower loop. Each [`FetcherKey`] has one task with one fetch under way, and the next fetch is the ack.
//!
//! ```text
//! mailbox (follow, forget) ─→ positions ─→ Fetch ─→ append / truncate / restart ─→ flush (synced topics) ─┐
//!                                 ↑──────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A partition that must be followed at once interrupts a parked fetch by closing the connection. Otherwise the leader
//! would hear of it only after the fetch's wait, and acks=all would wait as long.

use super::cuts::{self, Cut, Cuts, EndedCut};
use super::mailbox::{Mailbox, Order};
use super::slow_flushes::{Round, SlowFlushes, patience};
use crate::context::ReplicaContext;
use crate::error::FollowError;
use crate::partition::Partition;
use crate::partition::flush::begin_syncs;
use crate::request::{Fetched, Position};
use crate::throttle;
use bytes::Bytes;
use highwater_budget::{Share, pool};
use highwater_client::broker_name;
use highwater_client::connection::Connection;
use highwater_ids::*;
use highwater_platform::backoff::Backoff;
use highwater_platform::threads::lanes;
use highwater_platform::{clock, simulated};
use highwater_wire::codec::{FETCH_EMPTIES_TAG, FETCH_FILLS_TAG, FETCH_LANE_TAG, FETCH_REFUSED_TAG};
use highwater_wire::compaction::LeaderCompaction;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::broadcast::{self, error::TryRecvError};

#[cfg(test)]
mod tests;

const FETCH_VERSION: i16 = 17;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an answer may take beyond the fetch's own wait.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The lowest limit on the answers of all lanes. A link of 1 Mbit/s carries this much within `ANSWER_TIMEOUT`.
const ANSWER_BYTES_MIN: usize = 256 << 10;
const RECONNECT_MIN: Duration = Duration::from_millis(20);
const RECONNECT_MAX: Duration = Duration::from_millis(200);
/// Pause of a partition that the leader refused. Doubled each time.
const RETRY_MIN: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_millis(160);
/// The longest pause after an error of this node itself, such as a full disk. Fetching sooner would only bring bytes
/// that must be dropped.
const RETRY_LOCAL_MAX: Duration = Duration::from_secs(5);
/// The shortest time between two interruptions, so that a burst of new topics does not hold up replication.
const INTERRUPTION_GAP: Duration = Duration::from_millis(30);
/// An interruption costs a new session, which names every partition. So it first waits this long for each of them, in
/// case the answer comes by itself.
const INTERRUPTION_DELAY: Duration = Duration::from_micros(10);

type FetchSession = highwater_client::fetch_session::FetchSession<Position>;

/// The partitions with the same key share a fetcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FetcherKey {
    pub leader: BrokerId,
    pub is_synced: bool,
    /// A fetcher keeps only one core busy, so a large node has several for each leader.
    pub lane: u8,
}

/// A partition that a fetcher follows.
struct Followed {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// How many times in a row it was refused.
    refusals: u32,
}

/// Why the fetcher left a connection.
enum Disconnect {
    Interrupted,
    Broken(String),
}

pub(crate) struct Fetcher {
    node: Arc<ReplicaContext>,
    leader: BrokerId,
    lane: u8,
    mailbox: Arc<Mailbox>,
    compacted: broadcast::Receiver<TopicPartition>,
    followed: BTreeMap<TopicPartition, Followed>,
    /// Partitions to mention in the next fetch.
    changed: BTreeSet<TopicPartition>,
    postponed: BTreeMap<TopicPartition, Instant>,
    slow: SlowFlushes,
    cuts: Cuts,
    /// The size of the last response, until its records are flushed.
    response_bytes: usize,
    interrupted_at: Option<Instant>,
    warned_at: Option<Instant>,
    /// The most bytes of one answer. Halved when an answer does not come in time, and raised when a large one comes
    /// soon.
    answer_bytes_max: usize,
}

impl Fetcher {
    pub(crate) fn new(node: Arc<ReplicaContext>, key: FetcherKey, mailbox: Arc<Mailbox>) -> Fetcher {
        let answer_bytes_max = node.config.fetch_bytes_max;
        Fetcher {
            compacted: node.compacted.subscribe(),
            answer_bytes_max,
            node,
            leader: key.leader,
            lane: key.lane,
            mailbox,
            followed: BTreeMap::new(),
            changed: BTreeSet::new(),
            postponed: BTreeMap::new(),
            slow: SlowFlushes::default(),
            cuts: Cuts::default(),
            response_bytes: 0,
            interrupted_at: None,
            warned_at: None,
        }
    }

    /// Runs until the task is aborted.
    pub(crate) async fn run(mut self) {
        let mut backoff = Backoff::new(RECONNECT_MIN, RECONNECT_MAX);
        let mut session = FetchSession::default();
        loop {
            session.clear();
            self.take_orders(&mut session);
            if self.followed.is_empty() {
                self.mailbox.kicked().await;
                continue;
            }
            let began = clock::now();
            match self.follow(&mut session).await {
                Disconnect::Interrupted => self.interrupted_at = Some(clock::now()),
                Disconnect::Broken(reason) => {
                    // The connection worked for a while, so this failure is the first in a row.
                    if clock::now().saturating_duration_since(began) > RECONNECT_MAX * 2 {
                        backoff.reset();
                    }
                    logging::debug!(leader = %self.leader, reason, "the connection to the leader ended");
                    self.node.contacts.missed(self.leader);
                    tokio::time::sleep(backoff.next_pause()).await;
                }
            }
        }
    }

    async fn follow(&mut self, session: &mut FetchSession) -> Disconnect {
        let Some(address) = self.leader_address() else { return Disconnect::Broken("leader is not registered".into()) };
        let client_id = broker_name::of(&format!("replica-{}", self.node.broker), &self.node.image.load());
        let connector = &self.node.config.connector;
        let mut connection = match Connection::open_with(connector, &address, &client_id, CONNECT_TIMEOUT).await {
            Ok(connection) => connection,
            Err(error) => return Disconnect::Broken(error.to_string()),
        };
        self.node.contacts.regained(self.leader);
        loop {
            self.take_orders(session);
            self.take_ended_cuts(session);
            if self.followed.is_empty() {
                return Disconnect::Interrupted;
            }
            if session.is_new() {
                // A position is an ack, so a new session takes none over from the old one.
                session.clear();
                self.changed = self.followed.keys().copied().collect();
            }
            self.resume_postponed();
            self.mention_compacted();
            let positions = self.positions(session).await;
            let wait = self.wait();
            if positions.is_empty() && session.is_empty() {
                // All partitions are postponed. The leader would answer an empty fetch at once, even if the fetch
                // allows a wait.
                self.pause(wait).await;
                continue;
            }
            let request = self.request(session, positions, wait);
            let asked_at = clock::now();
            let call = connection.call(FETCH_VERSION, &request, wait + ANSWER_TIMEOUT);
            let response: FetchResponse = tokio::select! {
                response = call => match response {
                    Ok(response) => response,
                    Err(error) => {
                        let halved = self.answer_bytes_max.min(self.affordable_bytes()) / 2;
                        self.answer_bytes_max = halved.max(ANSWER_BYTES_MIN / usize::from(lanes::count()));
                        let now = clock::now();
                        self.node.contacts.lost(self.leader, now);
                        // Before the timeout, the leader's machine has closed the connection.
                        if now.saturating_duration_since(asked_at) < wait + ANSWER_TIMEOUT {
                            self.node.contacts.heard(self.leader, now);
                        }
                        return Disconnect::Broken(error.to_string());
                    }
                },
                // The leader answers the first fetch of a session at once.
                () = self.interruption(), if !session.is_new() => return Disconnect::Interrupted,
            };
            match ResponseError::try_from_code(response.error_code) {
                None => {}
                Some(ResponseError::FetchSessionIdNotFound | ResponseError::InvalidFetchSessionEpoch)
                    if !session.is_new() =>
                {
                    session.clear();
                    continue;
                }
                Some(error) => return Disconnect::Broken(format!("the leader refused the fetch: {error:?}")),
            }
            session.note_response(response.session_id);
            let answered_at = clock::now();
            self.node.contacts.heard(self.leader, answered_at);
            let records = response.responses.iter().flat_map(|it| &it.partitions).flat_map(|data| &data.records);
            self.response_bytes = records.map(Bytes::len).sum();
            self.raise_limit(self.response_bytes, answered_at.saturating_duration_since(asked_at));
            self.take_response(session, response);
        }
    }

    /// Returns the largest response. All fetchers share half of the memory for replication, and leaders use the rest.
    fn affordable_bytes(&self) -> usize {
        let (config, leaders) = (&self.node.config, self.node.image.load().brokers.len().max(2) - 1);
        let share = pool(Share::Replication).limit() / 2 / leaders / usize::from(lanes::count());
        if config.is_fetch_bytes_given { config.fetch_bytes_max } else { config.fetch_bytes_max.min(share) }
    }

    fn leader_address(&self) -> Option<String> {
        let image = self.node.image.load();
        let endpoint = &image.brokers.get(&self.leader)?.registration.replica_endpoint;
        Some(highwater_platform::address::host_and_port(&endpoint.host, endpoint.port))
    }

    fn take_orders(&mut self, session: &mut FetchSession) {
        let orders = self.mailbox.take();
        for order in orders {
            match order {
                Order::Follow(partition, epoch) => {
                    let id = partition.id;
                    self.postponed.remove(&id);
                    self.changed.insert(id);
                    self.followed.insert(id, Followed { partition, epoch, refusals: 0 });
                }
                Order::Forget(id) => self.leave(id, session),
            }
        }
    }

    fn leave(&mut self, id: TopicPartition, session: &mut FetchSession) {
        self.followed.remove(&id);
        self.changed.remove(&id);
        self.postponed.remove(&id);
        session.remove(id);
    }

    async fn interruption(&self) {
        self.mailbox.interruption().await;
        let delay = INTERRUPTION_DELAY * u32::try_from(self.followed.len()).unwrap_or(u32::MAX);
        // Timers count whole milliseconds.
        if delay >= Duration::from_millis(1) {
            tokio::time::sleep(delay).await;
        }
        if let Some(last) = self.interrupted_at {
            let since = clock::now().saturating_duration_since(last);
            tokio::time::sleep(INTERRUPTION_GAP.saturating_sub(since)).await;
        }
    }

    /// Waits while there is nothing to fetch, until a flush ends, a postponed partition is due or an order comes.
    async fn pause(&mut self, wait: Duration) {
        if !self.followed.is_empty() {
            tokio::select! {
                biased;
                () = self.slow.newest_ended() => {}
                () = self.mailbox.interruption() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Has the next fetch tell how far logs are compacted now.
    fn mention_compacted(&mut self) {
        loop {
            match self.compacted.try_recv() {
                Ok(id) => self.changed.extend(self.followed.contains_key(&id).then_some(id)),
                Err(TryRecvError::Lagged(_)) => self.changed.extend(self.followed.keys()),
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }

    /// Takes up the postponed partitions that are due, and those whose slow flushes have ended.
    fn resume_postponed(&mut self) {
        self.changed.extend(self.slow.take_ended());
        let now = clock::now();
        let due: Vec<TopicPartition> =
            self.postponed.iter().filter(|(_, until)| **until <= now).map(|(id, _)| *id).collect();
        for id in due {
            self.postponed.remove(&id);
            self.changed.insert(id);
        }
    }

    /// Returns how long the next fetch may wait: no longer than until the next postponed partition is due.
    fn wait(&self) -> Duration {
        let now = clock::now();
        let next = self.postponed.values().min().map(|until| until.saturating_duration_since(now));
        let most = self.node.config.fetch_wait_max.min(self.slow.wait_max(now).unwrap_or(Duration::MAX));
        let most = most.min(self.cuts.wait_max());
        next.map_or(most, |next| next.max(Duration::from_millis(1)).min(most))
    }

    /// Returns where the changed partitions go on. Logs that must be durable are flushed first.
    async fn positions(&mut self, session: &mut FetchSession) -> Vec<(TopicPartition, Position)> {
        let mut positions = self.current_positions(session);
        let dirty: Vec<Arc<Partition>> = positions
            .iter()
            .filter(|(_, position)| position.needs_flush)
            .filter_map(|(id, _)| self.followed.get(id).map(|f| f.partition.clone()))
            .collect();
        let response_bytes = std::mem::take(&mut self.response_bytes);
        if dirty.is_empty() {
            return positions;
        }
        // A slow broker has written the records to the page cache, and even its journal would hold up the fetches.
        let (response_bytes, commit_time) = match self.node.is_slow_itself() {
            true => (0, Duration::ZERO),
            false => (response_bytes, self.node.flusher.commit_time()),
        };
        let may_go_on =
            self.followed.len() > 1 && self.slow.response_bytes() + response_bytes <= self.affordable_bytes();
        let (began, mut flushes) = (clock::now(), begin_syncs(&self.node.flusher, dirty));
        let has_ended = match may_go_on {
            true => tokio::time::timeout(patience(commit_time), flushes.ended()).await.is_ok(),
            false => {
                flushes.ended().await;
                true
            }
        };
        self.changed = positions.into_iter().map(|(id, _)| id).collect();
        positions = self.current_positions(session);
        // A fetch would ack records that are not on the disk.
        let partitions: BTreeSet<_> = positions.extract_if(.., |(_, it)| it.needs_flush).map(|(id, _)| id).collect();
        partitions.iter().for_each(|id| session.remove(*id));
        if has_ended {
            for id in partitions {
                logging::error!(partition = %id, "fetching pauses: a flush of this log failed; check the disk");
                self.postponed.insert(id, clock::now() + RETRY_MAX);
            }
        } else if !partitions.is_empty() {
            simulated::reached("fetch beside a slow flush");
            self.slow.push(Round { partitions, flushes, began, response_bytes });
        }
        positions
    }

    fn current_positions(&mut self, session: &mut FetchSession) -> Vec<(TopicPartition, Position)> {
        let mut positions = Vec::with_capacity(self.changed.len());
        for id in std::mem::take(&mut self.changed) {
            if self.postponed.contains_key(&id) || self.slow.contains(id) {
                continue;
            }
            if let Some(until) = self.throttled_until(id) {
                self.postponed.insert(id, until);
                session.remove(id);
                continue;
            }
            let Some(followed) = self.followed.get(&id) else { continue };
            if cuts::is_pending(&followed.partition) {
                self.postpone(id, session);
                continue;
            }
            match followed.partition.position(followed.epoch) {
                Some(position) => positions.push((id, position)),
                None if followed.partition.still_follows(followed.epoch) => self.postpone(id, session),
                // A newer order for this partition is on its way, or its log is offline.
                None => self.leave(id, session),
            }
        }
        positions
    }

    /// Returns when a throttled replica may fetch again. `None` means now, as for all other replicas.
    fn throttled_until(&mut self, id: TopicPartition) -> Option<Instant> {
        let image = self.node.image.load();
        let (me, now) = (self.node.broker, clock::now());
        if !throttle::is_throttled(&image, id, me, me) {
            return None;
        }
        let rate = throttle::follower_rate(&image, me, self.node.config.throttled_rate);
        self.node.fetch_limit.lock().wait(rate, now)
    }

    /// Counts the bytes fetched for a throttled replica against its limit.
    fn count_against_limit(&mut self, id: TopicPartition, bytes: usize) {
        let me = self.node.broker;
        if bytes > 0 && throttle::is_throttled(&self.node.image.load(), id, me, me) {
            self.node.fetch_limit.lock().take(bytes);
        }
    }

    fn request(
        &self,
        session: &mut FetchSession,
        positions: Vec<(TopicPartition, Position)>,
        wait: Duration,
    ) -> FetchRequest {
        let bytes = |n: usize| i32::try_from(n).unwrap_or(i32::MAX);
        let config = &self.node.config;
        positions.into_iter().for_each(|(id, position)| session.insert(id, position));
        let affordable = self.affordable_bytes();
        let left = affordable.saturating_sub(self.slow.response_bytes()).max(affordable / 8);
        let answer_bytes_max = self.answer_bytes_max.min(left);
        // A slow broker makes few fetches, and producers do not wait for it. With small ones it would fall ever further behind.
        let is_slow = self.node.is_slow_itself();
        let partition_bytes_max = config.fetch_partition_bytes_max.max(if is_slow { answer_bytes_max } else { 0 });
        let partition = |position: &Position| encode(position, bytes(partition_bytes_max));
        let lane = (self.lane > 0 && session.is_new()).then(|| (FETCH_LANE_TAG, Bytes::from(vec![self.lane])));
        session
            .next_request(|topic, _| FetchTopic::default().with_topic_id(topic.0), partition)
            .with_replica_state(
                ReplicaState::default()
                    .with_replica_id(kafka_protocol::messages::BrokerId(self.node.broker.0))
                    .with_replica_epoch(self.node.epoch().0),
            )
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
            .with_unknown_tagged_fields(lane.into_iter().collect())
            .with_min_bytes(1)
            .with_max_bytes(bytes(answer_bytes_max))
    }

    /// Allows larger answers if this one shows that they would come in time.
    fn raise_limit(&mut self, bytes: usize, took: Duration) {
        if bytes >= self.answer_bytes_max / 2 && took < ANSWER_TIMEOUT / 2 {
            let raised = self.answer_bytes_max + self.answer_bytes_max / 4;
            self.answer_bytes_max = raised.min(self.affordable_bytes());
        }
    }

    fn take_response(&mut self, session: &mut FetchSession, response: FetchResponse) {
        for topic in response.responses {
            for data in topic.partitions {
                let id = TopicPartition::new(TopicId(topic.topic_id), data.partition_index);
                self.take_partition(session, id, data);
            }
        }
    }

    fn take_partition(&mut self, session: &mut FetchSession, id: TopicPartition, data: PartitionData) {
        self.count_against_limit(id, data.records.as_ref().map_or(0, Bytes::len));
        let (Some(followed), Some(position)) = (self.followed.get(&id), session.get(id)) else { return };
        let (partition, epoch) = (&followed.partition, followed.epoch);
        let compaction = LeaderCompaction::of(&data);
        let outcome = match ResponseError::try_from_code(data.error_code) {
            None if compaction.must_restart => {
                return self.cut(id, session, Cut::MissedDeletions(Offset(data.diverging_epoch.end_offset)));
            }
            None if data.diverging_epoch.epoch >= 0 => {
                let common = data.diverging_epoch;
                return self.cut(id, session, Cut::Diverging(LeaderEpoch(common.epoch), Offset(common.end_offset)));
            }
            None => partition.on_fetched(
                epoch,
                Fetched {
                    asked: position.offset,
                    compaction,
                    records: data.records.unwrap_or_default(),
                    high_watermark: Offset(data.high_watermark),
                    log_start: Offset(data.log_start_offset),
                },
            ),
            Some(ResponseError::OffsetOutOfRange) if data.log_start_offset >= 0 => {
                return self.cut(id, session, Cut::OutOfRange(Offset(data.log_start_offset)));
            }
            Some(ResponseError::OffsetMovedToTieredStorage) if data.log_start_offset >= 0 => {
                partition.on_moved_to_bucket(epoch, Offset(data.log_start_offset)).map(|()| true)
            }
            Some(error) => {
                logging::debug!(partition = ?partition, leader = %self.leader, ?error, "the leader refused the fetch");
                return self.postpone(id, session);
            }
        };
        self.go_on_after(id, session, outcome);
    }

    /// Takes a partition out of the session until its log is cut.
    fn cut(&mut self, id: TopicPartition, session: &mut FetchSession, cut: Cut) {
        let Some(followed) = self.followed.get(&id) else { return };
        self.cuts.begin(&self.node.cut_turns, followed.partition.clone(), followed.epoch, cut);
        session.remove(id);
    }

    fn take_ended_cuts(&mut self, session: &mut FetchSession) {
        while let Some(EndedCut { id, epoch, outcome }) = self.cuts.take_ended() {
            if self.followed.get(&id).is_some_and(|followed| followed.epoch == epoch) {
                self.postponed.remove(&id);
                self.go_on_after(id, session, outcome.map(|()| true));
            }
        }
    }

    /// `outcome` tells whether the next fetch of the partition begins elsewhere.
    fn go_on_after(&mut self, id: TopicPartition, session: &mut FetchSession, outcome: Result<bool, FollowError>) {
        let Some(followed) = self.followed.get_mut(&id) else { return };
        let (partition, epoch) = (&followed.partition, followed.epoch);
        match outcome {
            Ok(moved) => {
                followed.refusals = 0;
                if moved {
                    self.changed.insert(id);
                }
            }
            Err(FollowError::Superseded) if partition.still_follows(epoch) => self.postpone(id, session),
            Err(FollowError::Superseded) => self.leave(id, session),
            Err(error) if error.is_final() => {
                logging::error!(
                    partition = ?partition, leader = %self.leader, %error,
                    "this replica stops fetching until the leader or its epoch changes"
                );
                self.leave(id, session);
            }
            Err(error) => {
                // A full disk fails all partitions at once.
                if self.warned_at.is_none_or(|at| clock::now() >= at + RETRY_LOCAL_MAX) {
                    self.warned_at = Some(clock::now());
                    logging::warn!(
                        partition = ?partition, leader = %self.leader, %error,
                        "the leader's answer could not be applied; fetching again"
                    );
                }
                self.postpone_at_most(id, session, RETRY_LOCAL_MAX);
            }
        }
    }

    /// Takes a partition out of the session for a while. The leader would otherwise repeat its error at once, again and
    /// again.
    fn postpone(&mut self, id: TopicPartition, session: &mut FetchSession) {
        self.postpone_at_most(id, session, RETRY_MAX);
    }

    fn postpone_at_most(&mut self, id: TopicPartition, session: &mut FetchSession, most: Duration) {
        let Some(followed) = self.followed.get_mut(&id) else { return };
        let pause = Backoff::new(RETRY_MIN, most).pause(followed.refusals);
        followed.refusals = followed.refusals.saturating_add(1);
        self.changed.remove(&id);
        self.postponed.insert(id, clock::now() + pause);
        session.remove(id);
    }
}

fn encode(position: &Position, bytes_max: i32) -> FetchPartition {
    // Highwater's own tagged fields, used only between its nodes.
    let tags = [
        (position.refused, FETCH_REFUSED_TAG),
        (position.fills, FETCH_FILLS_TAG),
        (position.empties, FETCH_EMPTIES_TAG),
    ];
    let tags = tags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, tag)| (tag, Bytes::new()));
    let mut partition = FetchPartition::default()
        .with_current_leader_epoch(position.leader_epoch.0)
        .with_fetch_offset(position.offset.0)
        .with_last_fetched_epoch(position.last_fetched_epoch.0)
        .with_log_start_offset(position.log_start.0)
        .with_partition_max_bytes(bytes_max)
        .with_unknown_tagged_fields(tags.collect());
    position.compaction.add_to(&mut partition);
    partition
}
