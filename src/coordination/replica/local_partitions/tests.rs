//! One node with a real quorum of one and real logs, from the metadata command to the acked record.

use super::*;
use crate::config::{ReplicaConfig, log_config};
use crate::error::PartitionError;
use crate::testing::{answer, batch, flip, topic_config};
use highwater_config::topic::Durability;
use highwater_log::disk::folder_set::opening::FolderSetConfig;
use highwater_metadata::command::*;
use highwater_metadata::intent::{Intent, IntentAnswer, SubmitFuture};
use highwater_metadata::quorum::QuorumConfig;
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::disk::faults::{self, Fault, Operation};
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::random;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(10);

/// A controller that does nothing, and keeps the intents that it gets.
#[derive(Default)]
struct NoController(Mutex<Vec<Intent>>);

impl ControllerChannel for NoController {
    fn submit(&self, intent: Intent, _: Duration) -> SubmitFuture<'_> {
        self.0.lock().push(intent);
        Box::pin(async { Ok(IntentAnswer::Done) })
    }
}

impl NoController {
    /// Returns how often the controller was told that this copy is out.
    fn reported(&self, id: TopicPartition) -> usize {
        let is_of =
            |intent: &&Intent| matches!(intent, Intent::ReportDamage { reports, .. } if reports[0].partition == id);
        self.0.lock().iter().filter(is_of).count()
    }
}

#[derive(Default)]
struct Seen(Mutex<Vec<String>>);

impl LeadershipListener for Seen {
    fn became_leader(&self, partition: &Arc<Partition>, topic: &str, epoch: LeaderEpoch) {
        self.0.lock().push(format!("lead {topic}-{} in {epoch}", partition.id.partition));
    }
    fn resigned(&self, partition: TopicPartition, topic: &str) {
        self.0.lock().push(format!("resign {topic}-{}", partition.partition));
    }
}

async fn quorum(folder: &Path) -> Quorum {
    let me = RaftNodeId { node: BrokerId(1), directory: DirectoryId(random::uuid()) };
    let free_space = FreeSpace::of(folder);
    let config = QuorumConfig {
        dir: folder.join("metadata"),
        me,
        cluster_id: None,
        free_space,
        connector: Default::default(),
        listed: vec![],
    };
    let (quorum, _service) = Quorum::start(config).await.unwrap();
    quorum.initialize(ClusterId(random::uuid()), BTreeMap::from([(me, "127.0.0.1:1".to_string())])).await.unwrap();
    tokio::time::timeout(LONG, quorum.leadership().wait_for(|l| l.is_controller)).await.unwrap().unwrap();
    quorum
}

async fn propose(quorum: &Quorum, command: Command) -> Answer {
    quorum.propose(command, LONG).await.unwrap().1
}

fn registration() -> BrokerRegistration {
    let endpoint = Endpoint { listener: "x".into(), host: "127.0.0.1".into(), port: 1 };
    BrokerRegistration {
        broker: BrokerId(1),
        directory: DirectoryId(uuid::Uuid::from_u128(1)),
        incarnation: IncarnationId(random::uuid()),
        boot_id: "b".into(),
        clean_stop: true,
        data_lost: false,
        kafka_endpoints: Vec::new(),
        replica_endpoint: endpoint.clone(),
        cluster_endpoint: endpoint.clone(),
        admin_endpoint: endpoint,
        rack: None,
        version: "0".into(),
    }
}

fn local_partitions(folder: &Path, quorum: &Quorum) -> LocalPartitions {
    hosted_with(folder, quorum, ReplicaConfig::default())
}

fn hosted_with(folder: &Path, quorum: &Quorum, config: ReplicaConfig) -> LocalPartitions {
    hosted_over(
        FolderSet::open(&FolderSetConfig::of_data_dir(folder, true)).unwrap(),
        folder,
        quorum,
        config,
        Arc::default(),
    )
}

fn hosted_over(
    logs: FolderSet,
    folder: &Path,
    quorum: &Quorum,
    config: ReplicaConfig,
    controller: Arc<NoController>,
) -> LocalPartitions {
    let listener = highwater_config::node::ListenerConfig {
        name: "x".into(),
        bind: "x:1".into(),
        advertised: "x:1".into(),
        ..Default::default()
    };
    let node = NodeConfig {
        node_id: BrokerId(1),
        data_dir: folder.into(),
        log_dirs: Vec::new(),
        is_broker: true,
        is_controller: true,
        rack: None,
        kafka_listeners: Vec::new(),
        replica_listener: listener.clone(),
        cluster_listener: listener.clone(),
        tls: Default::default(),
        admin_listener: listener,
        schema_listener: None,
        controllers: Vec::new(),
        bootstrap_controllers: Vec::new(),
        is_new_cluster: false,
        existing_cluster: None,
        topics: Default::default(),
        initial_users: Default::default(),
        kafka: Default::default(),
    };
    LocalPartitions::new(LocalPartitionsParts {
        broker: BrokerId(1),
        quorum: quorum.clone(),
        flusher: FlusherSet::start(&logs, 2, None),
        folders: logs,
        controller,
        config,
        node: Arc::new(node),
    })
}

fn topic(name: &str, partitions: usize) -> NewTopic {
    NewTopic {
        name: name.into(),
        id: TopicId(random::uuid()),
        assignments: vec![vec![BrokerId(1)]; partitions],
        configs: BTreeMap::new(),
    }
}

async fn until(what: &str, mut is: impl FnMut() -> bool) {
    let end = clock::now() + LONG;
    while !is() {
        assert!(clock::now() < end, "never: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

async fn register(quorum: &Quorum) -> BrokerEpoch {
    let Answer::Registered { epoch } = propose(quorum, Command::RegisterBroker(registration())).await else { panic!() };
    epoch
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_created_served_deleted_and_survives_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let quorum = quorum(folder.path()).await;
    let epoch = register(&quorum).await;
    let first = local_partitions(folder.path(), &quorum);
    let seen = Arc::<Seen>::default();
    first.add_listener(seen.clone());
    first.set_broker_epoch(epoch);
    let (stop, stopped) = watch::channel(false);
    let running = tokio::spawn({
        let local_partitions = first.clone();
        async move { local_partitions.run(stopped).await }
    });
    tokio::time::timeout(LONG, first.ready().wait_for(|r| *r)).await.unwrap().unwrap();
    propose(&quorum, Command::UnfenceBroker { broker: BrokerId(1), epoch }).await;
    let (a, b, d) = (topic("a", 50), topic("b", 2), topic("d", 2));
    propose(&quorum, Command::CreateTopics { topics: vec![a.clone(), b.clone(), d.clone()] }).await;
    until("all lead", || first.gauges().leaders() == 54).await;
    until("the listener is told of all leaders", || seen.0.lock().len() == 54).await;
    let id = TopicPartition::new(a.id, 7);
    let partition = first.get(id).unwrap();
    let appended = partition.append(&batch(&["x", "y"]), -1).unwrap();
    answer(appended.wait).await.unwrap();
    propose(&quorum, Command::DeleteTopics { topics: vec![b.id] }).await;
    until("b is gone", || first.gauges().leaders() == 52).await;
    assert!(first.get(TopicPartition::new(b.id, 0)).is_none());
    until("the listener is told", || seen.0.lock().iter().filter(|s| s.starts_with("resign b")).count() == 2).await;
    stop.send(true).unwrap();
    running.await.unwrap();
    assert!(first.close());
    assert_eq!(first.stray_totals().folders, 0, "the folder of a deleted topic is removed at once");
    assert!(matches!(partition.append(&batch(&["z"]), 1), Err(PartitionError::NotHosted)));
    drop((first, partition));

    // The topic is deleted while the node is away.
    propose(&quorum, Command::DeleteTopics { topics: vec![d.id] }).await;
    let epoch = register(&quorum).await;
    let c = topic("c", 1);
    propose(&quorum, Command::CreateTopics { topics: vec![c.clone()] }).await;
    let second = local_partitions(folder.path(), &quorum);
    second.set_broker_epoch(epoch);
    let (stop, running) = run(&second);
    tokio::time::timeout(LONG, second.ready().wait_for(|r| *r)).await.unwrap().unwrap();
    let partition = second.get(id).unwrap();
    assert_eq!(partition.status().log_end, Offset(2));
    assert_eq!(partition.status().high_watermark, Offset(2), "the high watermark comes from the checkpoint");
    assert_eq!(second.stray_totals().folders, 2, "folders of topics deleted during the restart are kept");
    propose(&quorum, Command::UnfenceBroker { broker: BrokerId(1), epoch }).await;
    until("all lead again", || second.gauges().leaders() >= 50).await;
    let appended = partition.append(&batch(&["z"]), -1).unwrap();
    assert_eq!(appended.appended.base_offset, Offset(2));
    answer(appended.wait).await.unwrap();
    stop.send(true).unwrap();
    running.await.unwrap();
    assert!(second.close());
    drop((second, partition));

    let often = Duration::from_millis(10);
    let config = ReplicaConfig { retention_check_interval: often, stray_retention_ms: 1, ..ReplicaConfig::default() };
    let third = hosted_with(folder.path(), &quorum, config);
    assert_eq!(third.stray_totals().folders, 2, "stray folders are kept over a restart");
    let (stop, running) = run(&third);
    until("their grace time is over", || third.stray_totals().folders == 0).await;
    stop.send(true).unwrap();
    running.await.unwrap();
    quorum.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_checkpoint_keeps_the_marks_of_logs_that_are_not_open_yet() {
    let folder = tempfile::tempdir().unwrap();
    let quorum = quorum(folder.path()).await;
    let local_partitions = local_partitions(folder.path(), &quorum);
    let id = TopicPartition::new(TopicId(random::uuid()), 3);
    local_partitions.registry.previous_high_watermarks.lock().insert(id, Offset(42));
    local_partitions.registry.store_high_watermarks();
    assert_eq!(local_partitions.registry.folders.load_high_watermarks().unwrap().get(&id), Some(&Offset(42)));
    quorum.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scrub_finds_damage_in_records_that_nobody_reads() {
    let folder = tempfile::tempdir().unwrap();
    let quorum = quorum(folder.path()).await;
    let epoch = register(&quorum).await;
    let interval = Duration::from_millis(50);
    let config =
        ReplicaConfig { scrub_interval: interval, scrub_bytes_per_second: 1 << 30, ..ReplicaConfig::default() };
    let local_partitions = hosted_with(folder.path(), &quorum, config);
    local_partitions.set_broker_epoch(epoch);
    let (stop, stopped) = watch::channel(false);
    let running = tokio::spawn({
        let local_partitions = local_partitions.clone();
        async move { local_partitions.run(stopped).await }
    });
    tokio::time::timeout(LONG, local_partitions.ready().wait_for(|r| *r)).await.unwrap().unwrap();
    propose(&quorum, Command::UnfenceBroker { broker: BrokerId(1), epoch }).await;
    let t = topic("t", 3);
    propose(&quorum, Command::CreateTopics { topics: vec![t.clone()] }).await;
    let id = TopicPartition::new(t.id, 1);
    until("all lead", || local_partitions.gauges().leaders() == 3 && local_partitions.get(id).is_some()).await;
    let partition = local_partitions.get(id).unwrap();
    for value in ["x", "y"] {
        answer(partition.append(&batch(&[value]), -1).unwrap().wait).await.unwrap();
    }
    assert_eq!(local_partitions.gauges().damaged(), 0);
    flip(&partition, 1, false);
    until("the damage is found", || local_partitions.gauges().damaged() == 1).await;
    stop.send(true).unwrap();
    running.await.unwrap();
    quorum.shutdown().await;
}

/// A node that was killed after one record, and started again on a disk with this fault.
struct Again {
    folder: tempfile::TempDir,
    quorum: Quorum,
    epoch: BrokerEpoch,
    id: TopicPartition,
    local_partitions: LocalPartitions,
    controller: Arc<NoController>,
    armed: faults::Armed,
    stop: watch::Sender<bool>,
    running: tokio::task::JoinHandle<()>,
}

fn run(local_partitions: &LocalPartitions) -> (watch::Sender<bool>, tokio::task::JoinHandle<()>) {
    let (stop, stopped) = watch::channel(false);
    let local_partitions = local_partitions.clone();
    (stop, tokio::spawn(async move { local_partitions.run(stopped).await }))
}

async fn started_with(fault: Fault) -> Again {
    let folder = tempfile::tempdir().unwrap();
    let quorum = quorum(folder.path()).await;
    let epoch = register(&quorum).await;
    let first = local_partitions(folder.path(), &quorum);
    first.set_broker_epoch(epoch);
    let (stop, running) = run(&first);
    propose(&quorum, Command::UnfenceBroker { broker: BrokerId(1), epoch }).await;
    let t = topic("t", 1);
    propose(&quorum, Command::CreateTopics { topics: vec![t.clone()] }).await;
    let id = TopicPartition::new(t.id, 0);
    until("it leads", || first.gauges().leaders() == 1 && first.get(id).is_some()).await;
    let partition = first.get(id).unwrap();
    answer(partition.append(&batch(&["x"]), -1).unwrap().wait).await.unwrap();
    stop.send(true).unwrap();
    running.await.unwrap();
    first.registry.node.flusher.stop();
    drop((first, partition));

    let epoch = register(&quorum).await;
    let mut logs = FolderSet::open(&FolderSetConfig::of_data_dir(folder.path(), false));
    until("the first process has released the folder", || {
        if logs.is_err() {
            logs = FolderSet::open(&FolderSetConfig::of_data_dir(folder.path(), false));
        }
        logs.is_ok()
    })
    .await;
    let controller = Arc::<NoController>::default();
    let local_partitions =
        hosted_over(logs.unwrap(), folder.path(), &quorum, ReplicaConfig::default(), controller.clone());
    local_partitions.set_broker_epoch(epoch);
    let armed = faults::arm(&folder.path().join("partitions"), fault);
    let (stop, running) = run(&local_partitions);
    tokio::time::timeout(LONG, local_partitions.ready().wait_for(|r| *r)).await.unwrap().unwrap();
    assert!(local_partitions.get(id).is_none(), "its log cannot be opened");
    Again { folder, quorum, epoch, id, local_partitions, controller, armed, stop, running }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_could_not_be_opened_on_a_full_disk_is_hosted_once_there_is_room() {
    let again = started_with(Fault::full_after(0)).await;
    let survey = || again.local_partitions.survey((*again.quorum.image()).clone());
    assert!(survey().await.is_none(), "a recovery must not take the log for lost");
    drop(again.armed);
    // The broker is still fenced, and no change of the image would make it open the log.
    until("it is hosted", || again.local_partitions.get(again.id).is_some()).await;
    propose(&again.quorum, Command::UnfenceBroker { broker: BrokerId(1), epoch: again.epoch }).await;
    until("it leads", || again.local_partitions.gauges().leaders() == 1).await;
    assert_eq!(survey().await.unwrap()[&again.id].map(|ends| ends.end), Some(Offset(1)));
    again.stop.send(true).unwrap();
    again.running.await.unwrap();
    assert!(again.local_partitions.close(), "all logs are open and close cleanly");
    again.quorum.shutdown().await;
    drop(again.folder);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_waits_for_logs_that_a_full_disk_keeps_closed_instead_of_calling_them_lost() {
    let folder = tempfile::tempdir().unwrap();
    let quorum = quorum(folder.path()).await;
    let epoch = register(&quorum).await;
    propose(&quorum, Command::UnfenceBroker { broker: BrokerId(1), epoch }).await;
    let t = topic("t", 1);
    propose(&quorum, Command::CreateTopics { topics: vec![t.clone()] }).await;
    let (id, config) = (TopicPartition::new(t.id, 0), FolderSetConfig::of_data_dir(folder.path(), false));
    let logs = FolderSet::open(&config).unwrap();
    logs.online().for_each(|folder| folder.start_journal().unwrap());
    let mut log = logs.log(id, "t", log_config(&topic_config(Durability::Sync))).unwrap();
    log.allow_journaled_first_flush();
    log.append_as_leader(&batch(&["x"]), LeaderEpoch(0), 0).unwrap();
    until("the journal has the record", || log.begin_journaled_flush().is_some_and(|task| task.sync().is_ok())).await;
    drop((log, logs));

    let armed = faults::arm(&folder.path().join("partitions"), Fault::full_after(0));
    let logs = FolderSet::open(&config).unwrap();
    let local_partitions = hosted_over(logs.clone(), folder.path(), &quorum, ReplicaConfig::default(), Arc::default());
    let survey = || local_partitions.survey((*quorum.image()).clone());
    assert!(survey().await.is_none());
    drop(armed);
    until("the journal is replayed", || logs.online().all(|folder| folder.finish_replay().is_ok())).await;

    // The log also needs room for its own recovery.
    let armed = faults::arm(&folder.path().join("partitions"), Fault::full_after(0));
    assert!(survey().await.is_none());
    drop(armed);
    assert_eq!(survey().await.unwrap()[&id].map(|ends| ends.end), Some(Offset(1)));
    quorum.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_whose_log_a_full_disk_keeps_closed_gets_another_leader() {
    let again = started_with(Fault::full_after(0)).await;
    propose(&again.quorum, Command::UnfenceBroker { broker: BrokerId(1), epoch: again.epoch }).await;
    until("the controller is asked for another leader", || again.controller.reported(again.id) > 0).await;
    drop(again.armed);
    until("it is hosted", || again.local_partitions.get(again.id).is_some()).await;
    again.stop.send(true).unwrap();
    again.running.await.unwrap();
    assert!(again.local_partitions.close(), "all logs are open and close cleanly");
    again.quorum.shutdown().await;
    drop(again.folder);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_can_never_be_opened_is_reported_and_not_trusted_later() {
    let again = started_with(Fault::broken(Operation::Sync)).await;
    until("the controller is told", || again.controller.reported(again.id) > 0).await;
    drop(again.armed);
    propose(&again.quorum, Command::UnfenceBroker { broker: BrokerId(1), epoch: again.epoch }).await;
    until("it is told again", || again.controller.reported(again.id) > 1).await;
    assert!(again.local_partitions.get(again.id).is_none());
    again.stop.send(true).unwrap();
    again.running.await.unwrap();
    assert!(!again.local_partitions.close());
    let logs = &again.local_partitions.registry.folders;
    assert!(logs.is_offline(), "a sync that failed is final for the whole folder (rule 19)");
    assert!(!logs.forget_loss());
    assert!(again.folder.path().join("partitions/.lossy").exists(), "the next start learns of the loss");
    again.quorum.shutdown().await;
    drop(again.folder);
}
