//! Compares the lag in every view with a model, under random members, commits, transactions and purges.

use super::limits::{send, start, subscribe, text, wait_for_coordinator};
use crate::support::metrics::{get, scrape};
use crate::support::{Cluster, wait_for};
use crate::transactions::raw_producer::{Protocol, RawProducer};
use crate::transactions::wire::{Recipient, Wire};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, DeleteRecordsRequest, OffsetCommitRequest};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(40);
const GROUP: &str = "shop";
const HOUR_MS: i64 = 3_600_000;
const SETS: [&str; 3] =
    ["highwater.group.lag.interval.ms=500", "highwater.console.hosts=node", "transaction.state.log.num.partitions=1"];

#[derive(Clone, Copy, Debug)]
enum Step {
    Join,
    Leave,
    Write(i32),
    Transact { commits: bool },
    Commit(i64),
    Purge(i64),
}

#[derive(Default)]
struct Log {
    /// The age of each record in hours; `None` for a marker or an aborted record.
    ages: Vec<Option<i64>>,
    start: i64,
    committed: Option<i64>,
}

/// The total that a view shows: records, the age in hours, and the partitions whose lag is unknown.
type Total = (Option<i64>, Option<i64>, i64);

/// A node with two topics of two partitions, and the model of them.
struct World {
    cluster: Cluster,
    topics: [Wire; 2],
    logs: [[Log; 2]; 2],
    /// The topic and the next heartbeat of each member.
    members: Vec<(usize, ConsumerGroupHeartbeatRequest)>,
    steps: i64,
}

impl World {
    /// A member has finished one partition, and is stuck on the first record of the other.
    fn stuck(name: &str) -> World {
        let cluster = start(name, &SETS);
        let topics = ["a", "b"].map(|name| Wire::new(&cluster.bootstrap(), name.into()));
        let mut world = World { cluster, topics, logs: Default::default(), members: Vec::new(), steps: 0 };
        for (partition, step) in [(0, Step::Join), (0, Step::Write(2)), (1, Step::Write(5)), (0, Step::Commit(2))] {
            world.take(0, partition, step);
        }
        world
    }

    fn take(&mut self, topic: usize, partition: u8, step: Step) {
        println!("{step:?} in {topic}-{partition}");
        self.steps += 1;
        self.heartbeat();
        let (wire, log) = (&self.topics[topic], &mut self.logs[topic][usize::from(partition)]);
        let (partition, hours) = (i32::from(partition), 1_000 - self.steps);
        let write = |producer: RawProducer<'_>, transactional: bool| {
            let mut record = producer.record(if transactional { 0 } else { -1 }, "v");
            (record.transactional, record.timestamp) = (transactional, record.timestamp - hours * HOUR_MS);
            producer.produce_record(partition, &record, transactional.then(|| wire.name())).expect("written");
        };
        match step {
            Step::Join => {
                let join = subscribe(GROUP, &self.steps.to_string());
                self.members.push((topic, join.with_subscribed_topic_names(Some(vec![wire.name()]))));
            }
            Step::Leave => {
                if let Some((_, beat)) = self.members.pop() {
                    assert_eq!(send(&self.cluster, 1, &beat.with_member_epoch(-1)).error_code, 0);
                }
            }
            Step::Write(count) => {
                for _ in 0..count {
                    write(RawProducer { wire, protocol: Protocol::Old, id: -1, epoch: -1 }, false);
                    log.ages.push(Some(hours));
                }
            }
            Step::Transact { commits } => {
                let producer = RawProducer::start(wire, Protocol::New);
                write(producer, true);
                let (ended, state) =
                    if commits { (producer.commit(), "CompleteCommit") } else { (producer.abort(), "CompleteAbort") };
                ended.expect("ended").wait_for_state(state);
                log.ages.extend([commits.then_some(hours), None]);
            }
            Step::Commit(offset) => {
                let mut request = commit(GROUP, &wire.name, partition, offset);
                if let Some((_, beat)) = self.members.first() {
                    (request.member_id, request.generation_id_or_member_epoch) =
                        (beat.member_id.clone(), beat.member_epoch);
                }
                assert_eq!(send(&self.cluster, 9, &request).topics[0].partitions[0].error_code, 0);
                log.committed = Some(offset);
            }
            Step::Purge(offset) => {
                let row = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(offset);
                let topic = DeleteRecordsTopic::default().with_name(wire.name()).with_partitions(vec![row]);
                let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
                assert_eq!(send(&self.cluster, 2, &request).topics[0].partitions[0].error_code, 0);
                log.start = offset;
            }
        }
    }

    fn heartbeat(&mut self) {
        for (_, beat) in &mut self.members {
            let response = send(&self.cluster, 1, &*beat);
            assert_eq!(response.error_code, 0, "{response:?}");
            beat.member_epoch = response.member_epoch;
            if let Some(assignment) = response.assignment {
                let owned = assignment
                    .topic_partitions
                    .into_iter()
                    .map(|one| TopicPartitions::default().with_topic_id(one.topic_id).with_partitions(one.partitions));
                beat.topic_partitions = Some(owned.collect());
            }
        }
    }

    fn expected(&self) -> Total {
        let (mut records, mut hours, mut unknown) = (0, 0, 0);
        for (topic, logs) in self.logs.iter().enumerate() {
            if self.members.iter().all(|(read, _)| *read != topic) && logs.iter().all(|log| log.committed.is_none()) {
                continue;
            }
            for log in logs {
                let next = log.committed.unwrap_or(0).max(log.start);
                let waiting = log.ages.get(usize::try_from(next).expect("an index")..);
                unknown += i64::from(waiting.is_none());
                for age in waiting.unwrap_or_default() {
                    (records, hours) = (records + 1, hours.max(age.unwrap_or(0)));
                }
            }
        }
        let known = |number: i64| (number > 0 || unknown == 0).then_some(number);
        (known(records), known(hours), unknown)
    }

    fn check(&mut self) {
        self.heartbeat();
        assert_views(&self.cluster, 1, self.expected());
    }
}

pub fn commit(group: &str, topic: &str, partition: i32, offset: i64) -> OffsetCommitRequest {
    let row = OffsetCommitRequestPartition::default().with_partition_index(partition).with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(text(topic)).with_partitions(vec![row]);
    OffsetCommitRequest::default().with_group_id(text(group)).with_topics(vec![topic])
}

fn json_of(cluster: &Cluster, node: u16, words: &[&str]) -> Value {
    serde_json::from_str(&cluster.cli(node, &[words, &["-o", "json"]].concat()).stdout()).unwrap_or_default()
}

/// Waits until each view on the coordinator shows this total.
fn assert_views(cluster: &Cluster, node: u16, expected: Total) {
    let of = |group: &Value| {
        let age_ms = group["lag"]["age_ms"].as_i64().filter(|_| group["lag"]["age_unknown"] != json!(true));
        let unknown = group["lag_unknown_partitions"].as_i64().unwrap_or(0);
        (group["lag"]["records"].as_i64(), age_ms.map(|ms| ms / HOUR_MS), unknown)
    };
    let shows = |view: &str, read: &dyn Fn() -> Total| {
        let began = Instant::now();
        wait_for(view, 2 * DEADLINE, || {
            let shown = read();
            assert!(shown == expected || began.elapsed() < DEADLINE, "{view} shows {shown:?}, not {expected:?}");
            (shown == expected).then_some(())
        });
    };
    shows("describe", &|| of(&json_of(cluster, node, &["group", "describe", GROUP])));
    shows("list", &|| of(&json_of(cluster, node, &["group", "list"])["groups"][0]));
    shows("top", &|| of(&json_of(cluster, node, &["top"])["groups"][0]["group"]));
    shows("metrics", &|| {
        let samples = scrape(cluster, node).unwrap_or_default();
        let read = |name: &str| {
            samples.get(&format!("highwater_group_{name}{{group=\"{GROUP}\"}}"))?.to_string().parse::<i64>().ok()
        };
        let hours = read("max_lag_seconds").map(|seconds| seconds / 3_600);
        (read("total_lag_records"), hours, read("lag_unknown_partitions").unwrap_or(0))
    });
    let words = match expected {
        (None, ..) => "unknown".to_string(),
        (Some(records), _, 0) => records.to_string(),
        (Some(records), ..) => format!("at least {records}"),
    };
    for (path, before) in
        [("/console/group?group=shop", "<dt>Lag</dt><dd>"), ("/console/groups", "\n    <td class=\"number\">")]
    {
        wait_for(&format!("{path} shows {words}"), DEADLINE, || {
            get(cluster, node, path)?.1.contains(&format!("{before}{words}<")).then_some(())
        });
    }
}

/// `LAG_SEED=N` plays other steps.
#[test]
fn every_view_shows_the_lag_of_a_model() {
    let mut random = StdRng::seed_from_u64(std::env::var("LAG_SEED").map_or(1, |seed| seed.parse().expect("a number")));
    let mut world = World::stuck("lag-model");
    world.check();
    for (partition, step) in [(0, Step::Leave), (1, Step::Commit(6)), (0, Step::Write(1))] {
        world.take(0, partition, step);
        world.check();
    }
    for _ in 0..30 {
        let (topic, partition) = (random.random_range(0..2usize), random.random_range(0..2u8));
        let log = &world.logs[topic][usize::from(partition)];
        let end = i64::try_from(log.ages.len()).expect("an offset");
        let step = match random.random_range(0..8) {
            0 => Step::Join,
            1 => Step::Leave,
            2 => Step::Write(random.random_range(1..4)),
            3 | 4 => Step::Transact { commits: random.random() },
            5 | 6 => Step::Commit(random.random_range((end - 3).max(0)..=end + 1)),
            _ => Step::Purge(random.random_range(log.start..=end)),
        };
        world.take(topic, partition, step);
        world.check();
    }
    world.cluster.kill_and_start_all();
    wait_for_coordinator(&world.cluster);
    world.check();
}

#[test]
fn the_lag_is_unknown_without_a_leader_and_beyond_the_limit() {
    let sets = [SETS[0], SETS[1], "offsets.topic.num.partitions=1", "highwater.group.lag.offsets.max=3"];
    let cluster = Cluster::start("lag-unknown", 3, &sets);
    cluster.create_topic("a", 3, 1, &[]);
    cluster.create_topic("b", 1, 3, &[]);
    let wire = Wire { bootstrap: cluster.bootstrap(), name: text(GROUP) };
    let begin = |topic, partition| {
        let request = commit(GROUP, topic, partition, 0);
        wire.call(Recipient::GroupCoordinator, 9, &request, |it| it.topics[0].partitions[0].error_code)
            .expect("committed");
    };
    (0..3).for_each(|partition| begin("a", partition));
    let node = crate::support::leaders::coordinator(&cluster, GROUP);
    assert_views(&cluster, node, (Some(0), Some(0), 0));
    begin("b", 0);
    assert_views(&cluster, node, (None, None, 1));
    cluster.kill(node % 3 + 1);
    assert_views(&cluster, node, (None, None, 2));
    assert!(cluster.cli(node, &["group", "list"]).stdout().contains("unknown"));
}

mod variants {
    use super::*;

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn the_doctor_finds_a_member_that_is_stuck_on_its_first_record() {
        let mut world = World::stuck("lag-doctor");
        let said = wait_for("the group has stood still for a minute", 3 * DEADLINE, || {
            world.heartbeat();
            // The doctor is too costly to run without a pause.
            std::thread::sleep(Duration::from_secs(3));
            Some(json_of(&world.cluster, 1, &["doctor"]).to_string())
                .filter(|said| said.contains("not moved on in a-1"))
        });
        assert!(said.contains("5 records"), "{said}");
    }
}
