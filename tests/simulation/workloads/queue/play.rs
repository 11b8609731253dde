//! Prepares the queue, runs it through the faults, and judges the fate of each record.

use super::state::{DEAD_LETTERS, GROUP, LOCK_DURATION_MS, PROGRESS_MAX, Queue, REQUEST_TIMEOUT, SESSION_MS, TOPIC};
use super::{reset, worker};
use crate::clients::client::{Client, check};
use crate::clients::configs::ResourceType;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::reader::{LATEST, Reader};
use crate::plan::shape::Configs;
use crate::run::{Needs, Run, while_moving, within};
use crate::workloads::plain::{IDEMPOTENT, Traffic, read_of};
use crate::{machine, report};
use chaos_checker::history::queue::DELIVERIES_MAX;
use futures::future::join_all;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const JUDGING_INTERVAL: Duration = Duration::from_secs(1);

pub fn configure(configs: &mut Configs) {
    let wanted = [
        ("group.share.min.session.timeout.ms", 1_000),
        ("group.share.session.timeout.ms", SESSION_MS.into()),
        ("group.share.min.heartbeat.interval.ms", 100),
        ("group.share.heartbeat.interval.ms", 600),
        ("group.share.min.record.lock.duration.ms", 1_000),
        ("group.share.record.lock.duration.ms", LOCK_DURATION_MS),
        ("group.share.min.partition.max.record.locks", 1),
        ("log.cleaner.backoff.ms", 500),
        ("offsets.commit.timeout.ms", 1_000),
    ];
    for (name, value) in wanted {
        configs.entry(name.to_string()).or_insert(value.to_string());
    }
}

pub async fn play(run: Rc<Run>) {
    let mut chance = machine::stream("queue");
    let (traffic, checker) = (Traffic::new(&run, TOPIC, chance.between(1, 3) as i32), Client::new(&run.cluster, GROUP));
    checker.create_topic(TOPIC, traffic.partitions, &[]).await;
    checker.create_topic(DEAD_LETTERS, 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
    let locks_max = *chance.choose(&["2000", "12"]);
    configure_group(&checker, GROUP, DEAD_LETTERS, &[("share.partition.max.record.locks", locks_max)]).await;
    let has_resets = chance.one_in(2);
    if has_resets {
        create_group(&checker, traffic.partitions).await;
    }
    let progress = |partition| {
        run.progress(format_args!("acknowledgements for {TOPIC}-{partition}"), Needs::Several, PROGRESS_MAX)
    };
    let queue = Rc::new(Queue {
        run: run.clone(),
        progress: (0..traffic.partitions).map(progress).collect(),
        traffic,
        history: Default::default(),
        reset_starts: Default::default(),
        skipped: Default::default(),
        is_paused: Default::default(),
        is_over: Default::default(),
        running: Default::default(),
    });
    run.prepared().await;

    let start = |number: u64| run.spawn_client(number as usize, worker::keep_running(queue.clone(), number as u16));
    let workers = join_all((0..chance.between(2, 5)).map(start));
    let operator = has_resets.then(|| run.spawn_client(1, reset::operate(queue.clone())));
    let judging = async {
        while !run.is_stopping() {
            machine::sleep(JUDGING_INTERVAL).await;
            queue.judge();
        }
    };
    futures::join!(queue.traffic.start_producer(&run.cluster, IDEMPOTENT), join_all(operator), judging);

    queue.traffic.read_back_and_judge(&checker).await;
    wait_for_the_ends(&queue, &checker).await;
    queue.is_over.set(true);
    workers.await;
    read_back_and_judge(&queue, &checker).await;
}

/// Sets the configs through each broker, because a broker responds once it has applied them itself.
/// The group's topic has its name.
pub async fn configure_group(checker: &Client, group: &str, dead_letters: &str, own: &[(&str, &str)]) {
    let configs = [
        ("share.auto.offset.reset", "earliest"),
        ("share.delivery.count.limit", &DELIVERIES_MAX.to_string()),
        ("errors.deadletterqueue.topic.name", dead_letters),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let configs = [&configs, own].concat();
    for broker in checker.cluster.brokers() {
        within(PROGRESS_MAX, "the share group was not configured", async || {
            checker.leader(group, 0).await.map_err(|failure| failure.to_string())?;
            checker.forget_leader(group, 0);
            checker.set_configs(Some(broker.id), (ResourceType::Group, group), &configs).await
        })
        .await;
    }
}

/// Creates the group before its first worker. The admin API would create a consumer group of that name.
async fn create_group(checker: &Rc<Client>, partitions: i32) {
    let rows = (0..partitions).map(|at| AlterShareGroupOffsetsRequestPartition::default().with_partition_index(at));
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(TOPIC));
    let request = AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(GROUP)));
    let request = request.with_topics(vec![topic.with_partitions(rows.collect())]);
    let coordinator = GroupCoordinator::new(checker, GROUP);
    within(PROGRESS_MAX, "the share group was not created", async || {
        let (_, response) = coordinator.attempt(0, &request, REQUEST_TIMEOUT, |_| 0).await.ok_or("no response")?;
        coordinator.broker.take();
        let mut codes = response.responses.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code);
        check(response.error_code).and(codes.try_for_each(check)).map_err(|failure| failure.to_string())
    })
    .await;
}

/// Waits until the group has finished all records.
async fn wait_for_the_ends(queue: &Queue, checker: &Rc<Client>) {
    wait_for_starts(checker, GROUP, queue.traffic.partitions).await;
    let ends = queue.traffic.history.borrow().high_watermarks.clone();
    queue.history.borrow_mut().starts = ends.into_iter().map(|(place, end)| (i32::from(place), end)).collect();
}

/// Waits until the group's start offsets are the ends of its topic, which late markers may still move.
pub async fn wait_for_starts(checker: &Rc<Client>, name: &'static str, partitions: i32) {
    let coordinator = GroupCoordinator::new(checker, name);
    while_moving(PROGRESS_MAX, "the share group finished no more records", async || {
        let starts = describe_starts(&coordinator, name).await?;
        let mut ends = BTreeMap::new();
        for partition in 0..partitions {
            ends.insert(partition, Reader::new(checker, name, partition, 0).offset_at(LATEST).await);
        }
        if starts == ends { Ok(()) } else { Err(format!("it is at {starts:?} of {ends:?}")) }
    })
    .await;
}

/// Asks once for the offset of the group's first unfinished record in each partition.
pub async fn describe_starts(coordinator: &GroupCoordinator, name: &str) -> Result<BTreeMap<i32, i64>, String> {
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text(name))).with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let described = coordinator.attempt(0, &request, REQUEST_TIMEOUT, |it| it.groups[0].error_code).await;
    let (_, response) = described.ok_or("DescribeShareGroupOffsets fails")?;
    let rows = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    Ok(BTreeMap::from_iter(rows.map(|row| (row.partition_index, row.start_offset))))
}

async fn read_back_and_judge(queue: &Queue, checker: &Rc<Client>) {
    let mut reader = Reader::new(checker, DEAD_LETTERS, 0, 0);
    let end = reader.offset_at(LATEST).await;
    let letters = reader.read_to(end).await;
    let mut history = queue.history.borrow_mut();
    history.dead_letters.extend(letters.iter().map(|letter| read_of(0, letter).value));
    let skipped = queue.skipped.borrow();
    for read in &queue.traffic.history.borrow().last.reads {
        let partition = i32::from(read.place);
        let is_skipped = skipped.iter().any(|(of, offsets)| *of == partition && offsets.contains(&read.offset));
        if !is_skipped || history.dead_letters.contains(&read.value) {
            history.records.insert((partition, read.offset), read.value);
        }
    }
    drop(history);
    let counts = queue.judge();
    report::count("deliveries to workers", counts.deliveries);
    report::count("locks checked", counts.locks_checked);
    report::count("dead letters", counts.dead_letters);
}
