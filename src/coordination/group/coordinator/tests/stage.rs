//! A coordinator with a log and a controller in memory, and the requests that the tests send to it.

use crate::classic::requests::{Join, Joined, Leaver, SyncGroup};
use crate::coordinator::{Coordinator, start_runtime};
use crate::error::GroupError;
use crate::lag_watch::LagWatch;
use crate::names::Names;
use crate::offsets::loaded::{LoadContext, LoadedOffsets};
use crate::offsets::log::{OffsetsLog, PendingAppend, Transaction};
use crate::offsets::reading::Markers;
use crate::offsets::records::{OffsetRecord, Pair};
use crate::offsets::requests::{Committed, OffsetCommit, OffsetWrite};
use crate::settings::Settings;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use highwater_ids::*;
use highwater_metadata::command::{Answer, Command, GroupChange, MetadataError};
use highwater_metadata::group_change::GroupWrite;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::image::Image;
use highwater_metadata::image::groups::Group;
use highwater_metadata::image::topics::{Partition, Topic};
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError, SubmitError, SubmitFuture};
use highwater_replica::request::TransactionGuard;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const TOPIC: TopicId = TopicId(uuid::Uuid::from_u128(1));
const ME: BrokerId = BrokerId(1);

pub(super) fn place() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

/// Metadata that ChangeGroups commands change while the gate is open.
pub(super) struct Cluster {
    image: Mutex<Arc<Image>>,
    pub gate: watch::Sender<bool>,
    /// The next command is refused as stale, as if another change had come before it.
    pub is_stale_once: Mutex<bool>,
    /// The next command's answer is lost: with `true` after the command was applied, with `false` before.
    pub loses_answer: Mutex<Option<bool>>,
    /// No command is applied, and each fails at once.
    pub loses_all: Mutex<bool>,
    /// The changes of each command.
    pub commands: Mutex<Vec<Vec<GroupChange>>>,
}

impl Cluster {
    fn new() -> Arc<Cluster> {
        let partition = Partition {
            replicas: vec![ME],
            isr: vec![ME],
            elr: Vec::new(),
            leader: Some(ME),
            leader_epoch: LeaderEpoch(5),
            partition_epoch: PartitionEpoch(0),
            unclean_epoch: None,
            reassignment: None,
        };
        let mut image = Image::default();
        for (id, name) in [(TOPIC, OFFSETS_TOPIC), (TopicId(uuid::Uuid::from_u128(2)), "t")] {
            let topic = Topic { id, name: name.into(), partitions: [partition.clone()].into_iter().collect() };
            image.topics.insert(id, Arc::new(topic));
            image.topic_ids.insert(name.into(), id);
        }
        Arc::new(Cluster {
            image: Mutex::new(Arc::new(image)),
            gate: watch::Sender::new(true),
            is_stale_once: Mutex::new(false),
            loses_answer: Mutex::default(),
            loses_all: Mutex::default(),
            commands: Mutex::default(),
        })
    }

    pub(crate) fn stored(&self, group: &str) -> Option<Arc<Group>> {
        self.image.lock().groups.groups.get(group).cloned()
    }

    pub(crate) fn set_epoch(&self, epoch: LeaderEpoch) {
        let mut image = self.image.lock();
        let image = Arc::make_mut(&mut image);
        let mut topic = (**image.topics.get(&TOPIC).expect("there")).clone();
        topic.partitions[0].leader_epoch = epoch;
        image.topics.insert(TOPIC, Arc::new(topic));
    }

    pub(crate) fn edit(&self, edit: impl FnOnce(&mut Image)) {
        edit(Arc::make_mut(&mut self.image.lock()));
    }

    /// Gives the topic one more partition.
    pub(crate) fn grow(&self, name: &str) {
        let mut image = self.image.lock();
        let mut topic = (**image.topic_by_name(name).expect("there")).clone();
        topic.partitions = topic.partitions.iter().chain([&topic.partitions[0]]).cloned().collect();
        Arc::make_mut(&mut image).topics.insert(topic.id, Arc::new(topic));
    }

    /// Gives the name to another topic, or to none.
    pub(crate) fn name_topic(&self, name: &str, id: Option<u128>) {
        let mut image = self.image.lock();
        let image = Arc::make_mut(&mut image);
        let former = image.topic_ids.remove(name).and_then(|id| image.topics.remove(&id));
        let Some(id) = id.map(|id| TopicId(uuid::Uuid::from_u128(id))) else { return };
        let partitions = former.map(|former| former.partitions.clone()).unwrap_or_default();
        image.topics.insert(id, Arc::new(Topic { id, name: name.into(), partitions }));
        image.topic_ids.insert(name.into(), id);
    }

    /// Writes or removes the group as another coordinator would.
    pub(crate) fn writes(&self, group: &str, write: Option<GroupWrite>) {
        let expected = self.stored(group).map_or(0, |stored| stored.revision);
        let (coordinator, leader_epoch) = (place(), LeaderEpoch(5));
        let change =
            GroupChange { group: group.into(), coordinator, leader_epoch, expected, revision: expected + 100, write };
        let mut image = self.image.lock();
        let index = RaftIndex(image.index.0 + 1);
        let applied = Arc::make_mut(&mut image).apply(index, &Command::ChangeGroups { changes: vec![change] });
        assert_eq!(applied.answer, Answer::Groups(vec![Ok(())]));
    }

    fn apply(&self, intent: Intent) -> IntentAnswer {
        let Intent::ChangeGroups(changes) = intent else { panic!("unexpected {intent:?}") };
        self.commands.lock().push(changes.clone());
        let mut image = self.image.lock();
        if std::mem::take(&mut *self.is_stale_once.lock()) {
            return IntentAnswer::Results(vec![Err(IntentError::Metadata(MetadataError::StaleGroup)); changes.len()]);
        }
        let index = RaftIndex(image.index.0 + 1);
        let applied = Arc::make_mut(&mut image).apply(index, &Command::ChangeGroups { changes });
        let Answer::Groups(results) = applied.answer else { panic!("{:?}", applied.answer) };
        IntentAnswer::Results(results.into_iter().map(|result| result.map_err(IntentError::Metadata)).collect())
    }
}

impl ControllerChannel for Cluster {
    fn submit(&self, intent: Intent, _: Duration) -> SubmitFuture<'_> {
        let mut gate = self.gate.subscribe();
        Box::pin(async move {
            gate.wait_for(|open| *open).await.expect("the cluster lives");
            let loses_answer = self.loses_answer.lock().take();
            if loses_answer == Some(false) || *self.loses_all.lock() {
                return Err(SubmitError::Unreachable("the controller died".into()));
            }
            let answer = self.apply(intent);
            match loses_answer {
                None => Ok(answer),
                Some(_) => Err(SubmitError::Unreachable("the controller died".into())),
            }
        })
    }
}

/// A log of appended records, with a high watermark that tests move. Tests of transactions use a real log.
pub(super) struct FakeLog {
    pub records: Mutex<Vec<OffsetRecord>>,
    pub high_watermark: watch::Sender<usize>,
    /// Appends are refused while this is true.
    pub refuses: Mutex<bool>,
    /// While this is true, appends stay in the log but fail, as when the ISR falls below its minimum.
    pub fails_after_append: Mutex<bool>,
    /// Loads wait until this is open.
    pub loads: watch::Sender<bool>,
}

impl FakeLog {
    fn new() -> Arc<FakeLog> {
        Arc::new(FakeLog {
            records: Mutex::default(),
            high_watermark: watch::Sender::new(usize::MAX),
            refuses: Mutex::default(),
            fails_after_append: Mutex::default(),
            loads: watch::Sender::new(true),
        })
    }
}

impl OffsetsLog for FakeLog {
    fn append(
        &self,
        _: LeaderEpoch,
        records: &[OffsetRecord],
        _: Option<&Transaction>,
        _: i64,
    ) -> Result<PendingAppend, GroupError> {
        if *self.refuses.lock() {
            return Err(GroupError::NotAvailable);
        }
        let mut all = self.records.lock();
        let first = all.len();
        all.extend_from_slice(records);
        let end = all.len();
        let (mut mark, fails) = (self.high_watermark.subscribe(), *self.fails_after_append.lock());
        let replicated = async move {
            if fails {
                return Err(GroupError::NotAvailable);
            }
            mark.wait_for(|mark| *mark >= end).await.map_err(|_| GroupError::NotCoordinator)?;
            Ok(())
        };
        Ok(PendingAppend { first: Offset(first.try_into().expect("small")), replicated: replicated.boxed() })
    }

    fn append_encoded(&self, _: LeaderEpoch, _: Vec<Pair>, _: i64) -> Result<PendingAppend, GroupError> {
        // This log holds only offsets.
        Err(GroupError::NotAvailable)
    }

    fn end(&self) -> Offset {
        Offset(self.records.lock().len().try_into().expect("small"))
    }

    fn high_watermark(&self) -> Offset {
        self.end().min(Offset((*self.high_watermark.borrow()).try_into().unwrap_or(i64::MAX)))
    }

    fn guard(&self, _: ProducerId, _: ProducerEpoch) -> Result<TransactionGuard, GroupError> {
        unreachable!("this log has no transactions")
    }

    fn markers(self: Arc<Self>, _: LeaderEpoch, _: Offset) -> BoxFuture<'static, Result<Markers, GroupError>> {
        unreachable!("this log has no transactions")
    }

    fn load(
        self: Arc<Self>,
        _: LeaderEpoch,
        _: Arc<Names>,
        _: LoadContext,
    ) -> BoxFuture<'static, Result<LoadedOffsets, GroupError>> {
        let mut loaded = LoadedOffsets::default();
        for (at, record) in (0..).zip(self.records.lock().iter().cloned()) {
            let offsets = loaded.groups.entry(record.key.group.to_string()).or_default();
            offsets.apply(Offset(at), &record.key.topic, record.key.partition, record.value);
        }
        let mut gate = self.loads.subscribe();
        async move {
            gate.wait_for(|open| *open).await.expect("the log lives");
            Ok(loaded)
        }
        .boxed()
    }
}

pub(super) struct Stage {
    pub cluster: Arc<Cluster>,
    pub log: Arc<FakeLog>,
    pub groups: Coordinator,
}

impl Stage {
    pub(crate) async fn new() -> Stage {
        Stage::with(Settings::for_tests()).await
    }

    pub(crate) async fn with(settings: Settings) -> Stage {
        let cluster = Cluster::new();
        let source = cluster.clone();
        let image = Box::new(move || source.image.lock().clone());
        let runtime = start_runtime(ME, settings, image, cluster.clone());
        let stage = Stage { cluster, log: FakeLog::new(), groups: Coordinator { runtime, lag: LagWatch::default() } };
        assert_eq!(stage.fetched(false), Err(GroupError::Loading), "the partition is not loaded yet");
        assert_eq!(stage.groups.heartbeat("g", "m", None, 1), Ok(()), "heartbeats succeed during loading");
        stage.lead(LeaderEpoch(5)).await;
        stage
    }

    pub(crate) async fn lead(&self, epoch: LeaderEpoch) {
        self.cluster.set_epoch(epoch);
        self.groups.runtime.lead_for_tests(place(), epoch, self.log.clone());
        until(|| !self.groups.list().is_loading).await;
    }

    pub(crate) async fn join(&self, client: &str, member: &str) -> Result<Joined, GroupError> {
        self.groups.join(join(client, member)).await
    }

    pub(crate) async fn commit(&self, member: &str, generation: i32, offset: i64) -> Result<(), GroupError> {
        self.groups.commit_offsets(commit(member, generation, offset)).await
    }

    pub(crate) fn fetched(&self, require_stable: bool) -> Result<Option<i64>, GroupError> {
        let wanted = [("t".to_string(), vec![0])];
        let mut all = self.groups.fetch_offsets("g", Some(&wanted), require_stable)?;
        let (_, mut partitions) = all.pop().expect("one topic");
        let (_, outcome) = partitions.pop().expect("one partition");
        Ok(outcome?.map(|committed| committed.offset))
    }
}

pub(super) fn join(client: &str, member: &str) -> Join {
    Join {
        group: "g".into(),
        member: member.into(),
        client_id: client.into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::from_static(b"t"))],
        ..Join::default()
    }
}

pub(super) fn sync(member: &str, generation: i32, assigned: &[(&str, &'static str)]) -> SyncGroup {
    let give = |(id, what): &(&str, &'static str)| (id.to_string(), Bytes::from_static(what.as_bytes()));
    SyncGroup {
        group: "g".into(),
        member: member.into(),
        generation,
        assignments: assigned.iter().map(give).collect(),
        ..SyncGroup::default()
    }
}

pub(super) fn leaver(member: &str) -> Leaver {
    Leaver { member: member.into(), ..Leaver::default() }
}

pub(super) fn commit(member: &str, generation: i32, offset: i64) -> OffsetCommit {
    let committed = Committed { offset, leader_epoch: -1, commit_ms: 1, ..Committed::default() };
    OffsetCommit {
        group: "g".into(),
        member: member.into(),
        instance: None,
        generation,
        knows_epochs: true,
        offsets: vec![OffsetWrite { topic: "t".into(), partition: 0, committed }],
    }
}

/// Waits for a condition, with a deadline.
pub(super) async fn until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), wait).await.expect("the condition holds in time");
}
