//! Fetches some partitions from one broker of the source, over one connection.
//!
//! It has one response in memory at a time, and asks for the next only when that one is appended. So its memory does
//! not depend on the backlog or on the number of partitions.

use super::context::{CopyContext, RESPONSE_BYTES_MAX, RESPONSE_COPIES};
use super::copy::PartitionCopy;
use super::meter::{Contact, ReadReplica};
use super::receive::{SourceLog, Step};
use crate::source::client::{Source, Target};
use crate::source::connection::FETCH_VERSIONS;
use crate::source::error::SourceError;
use crate::source::offsets::{LedPartition, OffsetQuery};
use highwater_client::connection::Connection;
use highwater_client::fetch_session::FetchSession;
use highwater_client::messages::{FETCH_BY_ID, fetch_topic};
use highwater_ids::*;
use highwater_platform::backoff::Backoff;
use highwater_platform::{clock, threads};
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, sleep_until, timeout};

/// How long the source may hold a fetch that has no records.
const WAIT_MAX: Duration = Duration::from_millis(400);
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);
/// Responses begin this small. They grow while they come within `RESPONSE_TIME`, so that a slow link does not time out.
const FIRST_RESPONSE_BYTES: usize = 1 << 20;
const RESPONSE_TIME: Duration = Duration::from_secs(2);
const PAUSE_MIN: Duration = Duration::from_millis(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
/// The pause of a partition whose next batch is too large. Each try breaks the connection of the other partitions.
const TOO_LARGE_PAUSE: Duration = Duration::from_secs(5 * 60);
/// The longest throttle time of the source that is obeyed in one piece.
const THROTTLE_MAX: Duration = Duration::from_secs(60);

/// A partition that a fetcher is to copy.
#[derive(Clone)]
pub(crate) struct Assigned {
    pub copy: Arc<PartitionCopy>,
    pub source_topic_id: TopicId,
    /// The source's leader. The fetcher's broker is another one if the leader has named a replica to read from.
    pub leader: BrokerId,
    pub source_epoch: LeaderEpoch,
}

impl PartialEq for Assigned {
    fn eq(&self, other: &Assigned) -> bool {
        Arc::ptr_eq(&self.copy, &other.copy)
            && (self.source_epoch, self.source_topic_id) == (other.source_epoch, other.source_topic_id)
    }
}

pub(crate) type Assignment = BTreeMap<TopicPartition, Assigned>;

/// The fetch of one partition.
#[derive(Clone, PartialEq)]
struct Wanted {
    topic: Arc<str>,
    source_topic_id: TopicId,
    source_epoch: LeaderEpoch,
    offset: Offset,
    last_epoch: Option<LeaderEpoch>,
}

/// Invariant: each assigned partition is in `session` or in `waiting`, except while its response is taken in.
pub(crate) struct Fetcher {
    context: Arc<CopyContext>,
    source: Source,
    broker: BrokerId,
    /// Asks the link for fresh metadata.
    leaders_changed: Arc<Notify>,
    assigned: Assignment,
    /// Our topic ids, by the source's ids and by name.
    by_id: BTreeMap<TopicId, TopicId>,
    by_name: BTreeMap<Arc<str>, TopicId>,
    /// Knows the partitions by their ids in this cluster.
    session: FetchSession<Wanted>,
    waiting: BTreeMap<TopicPartition, (Instant, Step)>,
    connection: Option<Connection>,
    contact: Contact,
    response_bytes: usize,
    /// The size of the last response, if its first batch was larger than the fetch had asked for.
    oversized_bytes: usize,
}

impl Fetcher {
    pub(crate) fn new(
        context: Arc<CopyContext>,
        source: Source,
        broker: BrokerId,
        leaders_changed: Arc<Notify>,
    ) -> Fetcher {
        context.fetchers.fetch_add(1, Ordering::Relaxed);
        Fetcher {
            context,
            source,
            broker,
            leaders_changed,
            assigned: Assignment::new(),
            by_id: BTreeMap::new(),
            by_name: BTreeMap::new(),
            session: FetchSession::default(),
            waiting: BTreeMap::new(),
            connection: None,
            contact: Contact::default(),
            response_bytes: FIRST_RESPONSE_BYTES,
            oversized_bytes: 0,
        }
    }

    pub(crate) async fn run(mut self, mut assignments: watch::Receiver<Assignment>) {
        let mut backoff = Backoff::new(RETRY_PAUSE, RETRY_PAUSE_MAX);
        assignments.mark_changed();
        while let Ok(has_changed) = assignments.has_changed() {
            if has_changed {
                let assignment = assignments.borrow_and_update().clone();
                self.assign(assignment);
            }
            self.resume_due().await;
            let next_due = self.waiting.values().map(|(at, _)| at.saturating_duration_since(clock::now())).min();
            let wait = next_due.unwrap_or(WAIT_MAX).clamp(PAUSE_MIN, WAIT_MAX);
            if self.session.is_empty() {
                self.session.restart();
                if let Ok(Ok(())) = timeout(wait, assignments.changed()).await {
                    assignments.mark_changed();
                }
            } else if let Err(error) = self.fetch(wait).await {
                if let SourceError::TooLarge { .. } = error {
                    self.set_aside_too_large().await;
                }
                self.begin_again(&error);
                sleep(backoff.next_pause()).await;
            } else {
                backoff.reset();
            }
        }
    }

    fn assign(&mut self, assignment: Assignment) {
        let before = std::mem::replace(&mut self.assigned, assignment);
        for (id, old) in before.iter().filter(|(id, old)| self.assigned.get(*id) != Some(*old)) {
            old.copy.meter.lock().leave(&self.contact);
            self.session.remove(*id);
            self.waiting.remove(id);
        }
        for (id, _) in self.assigned.iter().filter(|(id, new)| before.get(*id) != Some(*new)) {
            self.waiting.insert(*id, (clock::now(), Step::Locate(Duration::ZERO)));
        }
        let by_name = self.assigned.iter().map(|(id, one)| (one.copy.topic.clone(), id.topic)).collect();
        // A topic that is copied again has a new id here, but is the same one in the source's session.
        if std::mem::replace(&mut self.by_name, by_name) != self.by_name {
            self.session.restart();
        }
        self.by_id = self.assigned.iter().map(|(id, one)| (one.source_topic_id, id.topic)).collect();
    }

    /// Takes the steps whose pauses are over.
    async fn resume_due(&mut self) {
        let now = clock::now();
        let due: Vec<_> =
            self.waiting.iter().filter(|(_, (at, _))| *at <= now).map(|(id, (_, step))| (*id, *step)).collect();
        let mut lost = BTreeMap::<(BrokerId, bool), Vec<Assigned>>::new();
        for (id, step) in due {
            match step {
                Step::Fetch { offset, last_epoch, .. } => {
                    self.follow(id, Step::Fetch { offset, last_epoch, after: Duration::ZERO });
                }
                Step::Locate(_) | Step::Confirm => {
                    if let Some(one) = self.assigned.get(&id) {
                        lost.entry((one.leader, step == Step::Confirm)).or_default().push(one.clone());
                    }
                }
            }
        }
        for ((leader, confirms), partitions) in lost {
            self.locate(leader, partitions, confirms).await;
        }
    }

    async fn locate(&mut self, leader: BrokerId, partitions: Vec<Assigned>, confirms: bool) {
        let mut asked = Vec::with_capacity(partitions.len());
        for Assigned { copy, source_epoch, .. } in &partitions {
            asked.push(LedPartition { topic: &copy.topic, partition: copy.id.partition, epoch: *source_epoch });
        }
        let (starts, ends, forks) = tokio::join!(
            self.source.offsets_at(leader, &asked, OffsetQuery::Start),
            self.source.offsets_at(leader, &asked, OffsetQuery::End),
            self.source.forks_at(leader, &asked)
        );
        if confirms && let Err(error) = self.confirm_leaders(&partitions).await {
            return partitions.iter().for_each(|one| self.retry(one.copy.id, &error));
        }
        let mut found = Vec::new();
        for (((one, start), end), forks) in partitions.into_iter().zip(starts).zip(ends).zip(forks) {
            match (start, end, forks) {
                (Ok(start), Ok(end), Ok(forks)) => {
                    found.push((one, SourceLog { offsets: start..end, forks, is_confirmed: confirms }));
                }
                (Err(error), ..) | (_, Err(error), _) | (.., Err(error)) => self.retry(one.copy.id, &error),
            }
        }
        // The offsets were asked for by name, and the start of a recreated topic would delete records of the copy.
        let mut risen = BTreeSet::new();
        for (one, log) in &found {
            risen.extend((log.offsets.start > one.copy.meter.lock().source_start).then(|| one.copy.topic.to_string()));
        }
        if !risen.is_empty() {
            let metadata = match self.source.metadata(Some(&Vec::from_iter(risen))).await {
                Ok(metadata) => metadata,
                Err(error) => return found.iter().for_each(|(one, ..)| self.retry(one.copy.id, &error)),
            };
            let image = self.context.quorum.image();
            for (one, ..) in found.extract_if(.., |(one, ..)| metadata.has_replaced(&image, &one.copy.topic)) {
                self.retry(one.copy.id, &SourceError::Unsettled(one.copy.topic.to_string()));
            }
        }
        self.follow_all(found, move |context, (one, log)| {
            (one.copy.id, one.copy.locate(context, one.source_epoch, log))
        })
        .await;
    }

    /// Fails unless the source's in-sync replicas know no newer leader epoch of these partitions.
    async fn confirm_leaders(&self, partitions: &[Assigned]) -> Result<(), SourceError> {
        let topics = BTreeSet::from_iter(partitions.iter().map(|one| one.copy.topic.to_string()));
        let topics = Vec::from_iter(topics);
        let metadata = self.source.metadata(Some(&topics)).await?;
        for Assigned { copy, leader, source_epoch, .. } in partitions {
            if metadata.leader(&copy.topic, copy.id.partition)? != (*leader, *source_epoch) {
                return Err(SourceError::Unsettled(copy.topic.to_string()));
            }
        }
        self.source.confirm_leaders(&metadata, &topics).await
    }

    async fn fetch(&mut self, wait: Duration) -> Result<(), SourceError> {
        let max_bytes = match self.context.allowance() {
            Ok(allowed) => allowed.min(self.response_bytes),
            Err(later) => {
                sleep_until(later.into()).await;
                return Ok(());
            }
        };
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.source.connect(self.broker).await?,
        };
        let expected_bytes = max_bytes.max(std::mem::take(&mut self.oversized_bytes));
        let memory = self.context.responses.lease(RESPONSE_COPIES * expected_bytes).await;
        let versions = self.versions();
        let request = |version| {
            let request = next_request(&mut self.session, version).with_max_bytes(max_bytes as i32);
            request.with_max_wait_ms(wait.as_millis() as i32)
        };
        let began = clock::now();
        let (version, response) = self.source.access.call(&mut connection, versions, request, FETCH_TIMEOUT).await?;
        let took = clock::now().duration_since(began);
        self.connection = Some(connection);

        match ErrorCode::try_from_code(response.error_code) {
            None => self.session.note_response(response.session_id),
            Some(ErrorCode::FetchSessionIdNotFound) => self.session.note_response(0),
            Some(ErrorCode::InvalidFetchSessionEpoch | ErrorCode::FetchSessionTopicIdError) => self.session.restart(),
            _ => return Err(SourceError::code(response.error_code, "a fetch")),
        }
        let throttle = Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0)).min(THROTTLE_MAX);
        let is_news = response.error_code == 0 && throttle.is_zero();
        let bytes = self.take(version, response, is_news).await;
        drop(memory);
        self.oversized_bytes = if bytes > max_bytes { bytes } else { 0 };
        self.context.note_fetched(bytes);
        if took > RESPONSE_TIME {
            self.response_bytes = (max_bytes / 2).max(FIRST_RESPONSE_BYTES / 16);
        } else if bytes > max_bytes / 2 {
            self.response_bytes = self.response_bytes.max(max_bytes * 4);
        }
        // The source takes no request during its throttle time (KIP-219). One that never waits must not keep us busy.
        let pause = if bytes == 0 { throttle.max(PAUSE_MIN.saturating_sub(took)) } else { throttle };
        if !pause.is_zero() {
            sleep(pause).await;
        }
        Ok(())
    }

    fn versions(&self) -> RangeInclusive<i16> {
        if self.by_id.contains_key(&TopicId::default()) { 12..=12 } else { FETCH_VERSIONS }
    }

    /// Asks for the next batch of each lagging partition alone, because a refused response does not name its partition.
    async fn set_aside_too_large(&mut self) {
        for (id, Assigned { copy, .. }) in self.assigned.clone() {
            let source_end = copy.meter.lock().source_end;
            let Some(wanted) = self.session.get(id).filter(|wanted| Some(wanted.offset) < source_end) else { continue };
            let request = |version| {
                let mut alone = FetchSession::default();
                alone.insert(id, wanted.clone());
                next_request(&mut alone, version).with_session_epoch(-1).with_max_bytes(1)
            };
            match self.source.call_with(Target::Broker(self.broker), self.versions(), request).await {
                Ok(_) => {}
                Err(error @ SourceError::TooLarge { .. }) => {
                    copy.note_error(&error);
                    self.follow(id, Step::Locate(TOO_LARGE_PAUSE));
                }
                Err(_) => return,
            }
        }
    }

    /// Appends the records of a response, and returns their size. Without `is_news`, an empty response says nothing.
    async fn take(&mut self, version: i16, response: FetchResponse, is_news: bool) -> usize {
        let (mut received, mut bytes, now_ms) = (BTreeMap::new(), 0, clock::wall_ms());
        for topic in response.responses {
            let ours = match version >= FETCH_BY_ID {
                true => self.by_id.get(&TopicId(topic.topic_id)),
                false => self.by_name.get(topic.topic.0.as_str()),
            };
            let Some(ours) = ours.copied() else { continue };
            for data in topic.partitions {
                let id = TopicPartition::new(ours, data.partition_index);
                let Some((one, wanted)) = self.assigned.get(&id).zip(self.session.get(id)) else { continue };
                let (copy, asked) = (one.copy.clone(), (wanted.source_epoch, wanted.offset));
                let size = data.records.as_ref().map_or(0, |records| records.len());
                if data.error_code != 0 {
                    self.retry(id, &SourceError::code(data.error_code, format!("{}-{}", copy.topic, id.partition)));
                    continue;
                }
                let broker = BrokerId(data.preferred_read_replica.0);
                if size == 0 && broker.0 >= 0 && broker != self.broker {
                    copy.meter.lock().read_replica =
                        Some(ReadReplica { broker, source_epoch: asked.0, since_ms: now_ms });
                    self.follow(id, Step::Locate(RETRY_PAUSE));
                    self.leaders_changed.notify_one();
                    continue;
                }
                if size > 0 {
                    bytes += size;
                    self.session.note_served(id);
                }
                received.insert(id, (copy, asked, data));
            }
        }
        let is_quiet = is_news && bytes == 0;
        self.follow_all(received.into_values().collect(), move |context, (copy, asked, data)| {
            (copy.id, copy.take(context, asked, data, is_quiet))
        })
        .await;
        if is_news {
            self.contact.store(now_ms, Ordering::Relaxed);
        }
        bytes
    }

    /// Runs `work` for each item in one blocking job, and follows the steps that it returns.
    async fn follow_all<T: Send + 'static>(
        &mut self,
        items: Vec<T>,
        work: impl Fn(&CopyContext, T) -> (TopicPartition, Step) + Send + 'static,
    ) {
        if items.is_empty() {
            return;
        }
        let context = self.context.clone();
        let job = move || items.into_iter().map(|item| work(&context, item)).collect::<Vec<_>>();
        match threads::spawn_blocking(job).await {
            Ok(steps) => steps.into_iter().for_each(|(id, step)| self.follow(id, step)),
            Err(error) => self.begin_again(&SourceError::malformed(error)),
        }
    }

    fn follow(&mut self, id: TopicPartition, step: Step) {
        let Some(Assigned { copy, source_topic_id, leader, source_epoch }) = self.assigned.get(&id) else { return };
        let is_ahead = || self.context.local_partitions.get(id).is_some_and(|it| it.is_ahead_of_replicas());
        let pause = match step {
            Step::Fetch { offset, last_epoch, after }
                if after.is_zero() && !is_ahead() && !copy.gate.lock().holds_fetches =>
            {
                let (source_topic_id, source_epoch) = (*source_topic_id, *source_epoch);
                // A follower that is behind would report a divergence.
                let last_epoch = last_epoch.filter(|_| *leader == self.broker);
                copy.meter.lock().join(&self.contact);
                self.session.insert(
                    id,
                    Wanted { topic: copy.topic.clone(), source_topic_id, source_epoch, offset, last_epoch },
                );
                self.waiting.remove(&id);
                return;
            }
            Step::Fetch { after, .. } | Step::Locate(after) => after.max(PAUSE_MIN),
            Step::Confirm => PAUSE_MIN,
        };
        copy.meter.lock().leave(&self.contact);
        self.session.remove(id);
        self.waiting.insert(id, (clock::now() + pause, step));
    }

    /// Finds the partition's place in the source's log again, because its leader may have changed.
    fn retry(&mut self, id: TopicPartition, error: &SourceError) {
        if let Some(one) = self.assigned.get(&id) {
            one.copy.note_error(error);
            one.copy.meter.lock().read_replica = None;
        }
        let is_lasting = matches!(error, SourceError::Login(_) | SourceError::Credentials(_))
            || matches!(error, SourceError::Code { code, .. } if *code == ErrorCode::TopicAuthorizationFailed.code());
        self.follow(id, Step::Locate(if is_lasting { RETRY_PAUSE_MAX } else { RETRY_PAUSE }));
        self.leaders_changed.notify_one();
    }

    /// The broker may have restarted without its newest records, so every partition is compared again.
    fn begin_again(&mut self, error: &SourceError) {
        logging::debug!(broker = %self.broker, %error, "a fetch from a link's source failed");
        self.connection = None;
        self.session.restart();
        self.response_bytes = (self.response_bytes / 4).clamp(FIRST_RESPONSE_BYTES / 16, FIRST_RESPONSE_BYTES);
        let is_aside = |id| self.waiting.get(id).is_some_and(|(_, step)| *step == Step::Locate(TOO_LARGE_PAUSE));
        let all: Vec<TopicPartition> = self.assigned.keys().filter(|id| !is_aside(*id)).copied().collect();
        all.into_iter().for_each(|id| self.retry(id, error));
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.context.fetchers.fetch_sub(1, Ordering::Relaxed);
    }
}

fn next_request(session: &mut FetchSession<Wanted>, version: i16) -> FetchRequest {
    let topic = |_, wanted: &Wanted| fetch_topic(version, &wanted.topic, wanted.source_topic_id.0);
    session.next_request(topic, encode).with_min_bytes(1)
}

fn encode(wanted: &Wanted) -> FetchPartition {
    FetchPartition::default()
        .with_current_leader_epoch(wanted.source_epoch.0)
        .with_fetch_offset(wanted.offset.0)
        .with_last_fetched_epoch(wanted.last_epoch.map_or(-1, |epoch| epoch.0))
        .with_partition_max_bytes(RESPONSE_BYTES_MAX as i32)
}
