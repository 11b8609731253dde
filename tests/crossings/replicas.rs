//! Purges, damage and the journal meet stopped replicas, elections and power cuts.

use crate::support::load::read_all;
use crate::support::powered::{PowerCutCluster, Under, wait_for_journal};
use crate::support::{HIGHWATER, run, wait_for};
use highwater::log::inspect::unreplayed::incomplete_segments;
use highwater::records::batch::batches;
use powercut::{Fault, Policy};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);
const OFFSETS: &str = "__consumer_offsets";

/// A cluster with the topic `t`. Each topic has one partition, with two replicas if there are several nodes.
struct Story(PowerCutCluster);

impl Story {
    fn new(name: &str, nodes: u16, configs: &[&str]) -> Story {
        let (mut powered, replicas) = (PowerCutCluster::new(name, nodes), if nodes == 1 { "1" } else { "2" });
        powered.keep_leaders();
        powered.environment.push(("HIGHWATER_KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"));
        powered.environment.push(("HIGHWATER_KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", replicas));
        powered.environment.push(("HIGHWATER_KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS", "1"));
        powered.environment.push(("HIGHWATER_KAFKA_HIGHWATER_CANARY_INTERVAL_MS", "0"));
        powered.environment.push(("HIGHWATER_KAFKA_LOG_CLEANER_BACKOFF_MS", "200"));
        powered.start_all(Under::Shim);
        powered.create_topic("ready", 1);
        powered.cluster.create_topic("t", 1, nodes.min(2).into(), configs);
        Story(powered)
    }

    fn client(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.0.cluster.bootstrap()).set("reconnect.backoff.max.ms", "200");
        config
    }

    /// Writes each number as a batch of its own.
    fn write(&self, numbers: Range<i64>) {
        send(&self.client().set("enable.idempotence", "true").create().unwrap(), numbers);
    }

    fn assert_has(&self, numbers: Range<i64>) {
        let values = read_all(&self.0.cluster.bootstrap(), "t", 1).into_iter().map(|record| record.3);
        let values = Vec::from_iter(values.map(|value| String::from_utf8(value).unwrap()));
        assert_eq!(values, Vec::from_iter(numbers.map(|number| format!("value-{number}"))));
    }

    /// Waits until both replicas are in sync, and returns the leader and the follower.
    fn pair(&self, topic: &str) -> (u16, u16) {
        wait_for("two replicas are in sync", DEADLINE, || {
            let (leader, isr) = self.0.partitions(topic)?.pop()?;
            let follower = isr.into_iter().find(|node| *node != leader)?;
            u16::try_from(leader).ok().zip(u16::try_from(follower).ok())
        })
    }

    fn wait_alone(&self, topic: &str, node: u16) {
        let alone = vec![(i32::from(node), vec![i32::from(node)])];
        wait_for("one replica leads alone", DEADLINE, || (self.0.partitions(topic)? == alone).then_some(()));
    }

    fn command(&self, node: u16, line: &str) {
        let arguments = Vec::from_iter(line.split(' '));
        wait_for(line, DEADLINE, || self.0.cluster.cli(node, &arguments).ok().then_some(()));
    }

    fn segment(&self, node: u16, topic: &str) -> PathBuf {
        let mut logs = fs::read_dir(self.0.data(node).join("partitions")).unwrap().flatten();
        let log = logs.find(|log| log.file_name().to_string_lossy().starts_with(&format!("{topic}-0."))).unwrap();
        log.path().join("00000000000000000000.log")
    }

    /// Flips the bits of `mask` near the end of one batch of a stopped node.
    fn damage(&self, node: u16, topic: &str, batch: usize, mask: u8) {
        self.0.forget(node);
        let path = self.segment(node, topic);
        let mut bytes = fs::read(&path).unwrap();
        let batch = batches(&bytes).nth(batch).unwrap().unwrap();
        bytes[batch.position + batch.size - 3] ^= mask;
        fs::write(path, bytes).unwrap();
    }

    fn commit(&self, group: &str, offset: i64) {
        let consumer: BaseConsumer = self.client().set("group.id", group).create().unwrap();
        wait_for("a commit", DEADLINE, || consumer.commit(&at(Offset::Offset(offset)), CommitMode::Sync).ok());
    }

    fn committed(&self, group: &str) -> Option<Offset> {
        let consumer: BaseConsumer = self.client().set("group.id", group).create().unwrap();
        let found = consumer.committed_offsets(at(Offset::Invalid), Duration::from_secs(3)).ok()?;
        found.find_partition("t", 0).filter(|found| found.error().is_ok()).map(|found| found.offset())
    }
}

fn at(offset: Offset) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset("t", 0, offset).unwrap();
    list
}

fn send(producer: &BaseProducer, numbers: Range<i64>) {
    for number in numbers {
        producer.send(BaseRecord::<(), _>::to("t").payload(&format!("value-{number}"))).unwrap();
        producer.flush(DEADLINE).unwrap();
    }
}

#[test]
fn a_purge_holds_under_an_eligible_leader_that_missed_it() {
    let mut story = Story::new("purge-eligible", 3, &["min.insync.replicas=2"]);
    story.write(0..10);
    let (leader, follower) = story.pair("t");
    story.0.stop(follower);
    story.wait_alone("t", leader);
    story.command(leader, "topic purge t --partition 0 --before-offset 6 --yes");
    story.0.kill(leader);
    story.0.start(follower, Under::Shim);
    story.wait_alone("t", follower);
    story.0.cut(leader, Policy::DropAll);
    story.0.start(leader, Under::Shim);
    story.pair("t");
    story.assert_has(6..10);
}

/// Purges ten records, elects a replica that has only four of them, and writes ten new ones. Returns the stopped former
/// leader, and the new one.
fn forked_below_a_purge(name: &str) -> (Story, u16, u16) {
    let mut story = Story::new(name, 3, &["min.insync.replicas=1", "unclean.leader.election.enable=true"]);
    story.write(0..4);
    let (leader, follower) = story.pair("t");
    story.0.stop(follower);
    story.write(4..10);
    story.command(leader, "topic purge t --yes");
    story.0.kill(leader);
    story.0.start(follower, Under::Shim);
    story.wait_alone("t", follower);
    story.write(100..110);
    (story, leader, follower)
}

#[test]
fn a_purge_holds_under_an_unclean_leader_that_missed_it() {
    forked_below_a_purge("purge-unclean").0.assert_has(100..110);
}

#[test]
fn a_purge_spares_new_records_that_reuse_its_offsets() {
    let (mut story, former, leader) = forked_below_a_purge("purge-fork");
    story.0.start(former, Under::Shim);
    story.pair("t");
    story.0.stop(leader);
    story.wait_alone("t", former);
    story.assert_has(100..110);
}

/// The first of two commits is damaged on the only running replica. Returns that replica and the stopped one.
fn coordinator_with_damage(name: &str) -> (Story, u16, u16) {
    let mut story = Story::new(name, 3, &[]);
    story.write(0..3);
    story.commit("first", 2);
    story.commit("second", 3);
    let (leader, follower) = story.pair(OFFSETS);
    story.0.stop(follower);
    story.wait_alone(OFFSETS, leader);
    story.0.stop(leader);
    story.damage(leader, OFFSETS, 0, 3);
    story.0.start(leader, Under::Shim);
    wait_for("the damage is found", DEADLINE, || story.0.log(leader).contains("RECORDS ARE DAMAGED").then_some(()));
    assert_eq!(story.committed("first"), None, "the coordinator waits");
    assert!(story.0.log(leader).contains(&format!("awaited_brokers=[{follower}]")));
    (story, leader, follower)
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_coordinator_waits_for_the_stopped_replica_that_has_its_damaged_state() {
    let (mut story, _, follower) = coordinator_with_damage("state-waits");
    story.0.start(follower, Under::Shim);
    assert_eq!(wait_for("the offset", DEADLINE, || story.committed("first")), Offset::Offset(2));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_coordinator_goes_on_and_is_copied_once_the_awaited_broker_is_removed() {
    let (story, leader, follower) = coordinator_with_damage("state-goes-on");
    story.command(leader, "topic delete ready --yes");
    story.command(leader, &format!("broker remove {follower} --force"));
    assert_eq!(wait_for("the offset", DEADLINE, || story.committed("second")), Offset::Offset(3));
    story.pair(OFFSETS);
    story.commit("first", 1);
}

#[test]
fn a_dump_reads_the_journal_of_logs_that_were_set_aside() {
    let mut story = Story::new("dump-journal", 1, &[]);
    story.write(0..5);
    wait_for_journal(&story.0.data(1).join("partitions"), DEADLINE);
    story.write(5..20);
    story.0.kill(1);
    story.0.cut(1, Policy::DropAll);
    let aside = [story.0.data(1).join("partitions-before-1")];
    fs::rename(story.0.data(1).join("partitions"), &aside[0]).unwrap();
    let incomplete = incomplete_segments(&aside);
    let dump = run(HIGHWATER, &["log", "dump", "--records", aside[0].to_str().unwrap()]).assert_ok("dump").stdout();
    assert_eq!(dump.matches("payload: value-").count(), 20, "{dump}");
    assert_eq!(incomplete_segments(&aside), incomplete, "the dump writes nothing");
}

#[test]
fn two_replicas_that_start_with_damage_lose_no_record() {
    let mut story = Story::new("two-damaged", 3, &["min.insync.replicas=2"]);
    story.write(0..10);
    let (leader, follower) = story.pair("t");
    [follower, leader].into_iter().for_each(|node| story.0.stop(node));
    for (node, batch) in [(leader, 2), (follower, 5)] {
        story.damage(node, "t", batch, 3);
        story.damage(node, "t", 7, 1);
        // Without these files, the start checks the log as after a crash.
        for name in ["checkpoint", "recovery-point"] {
            let _ = fs::remove_file(story.segment(node, "t").with_file_name(name));
        }
        story.0.start(node, Under::Shim);
    }
    wait_for("the replicas are equal", DEADLINE, || {
        let [one, other] = [leader, follower].map(|node| fs::read(story.segment(node, "t")).unwrap_or_default());
        (one.starts_with(&other) || other.starts_with(&one)).then_some(())
    });
    story.pair("t");
    story.assert_has(0..10);
}

/// Stops both replicas of ten records, and cuts their logs. Returns the one with eight records and the one with three.
fn both_cut(name: &str) -> (Story, u16, u16) {
    let mut story = Story::new(name, 3, &["min.insync.replicas=2"]);
    story.write(0..10);
    let (longer, shorter) = story.pair("t");
    for (node, kept) in [(shorter, 3), (longer, 8)] {
        story.0.stop(node);
        story.0.forget(node);
        let bytes = fs::read(story.segment(node, "t")).unwrap();
        let end = batches(&bytes).nth(kept).unwrap().unwrap().position;
        fs::write(story.segment(node, "t"), &bytes[..end]).unwrap();
    }
    story.0.start(longer, Under::Shim);
    wait_for("the longer log is reported", DEADLINE, || {
        story.0.partitions("t")?.pop().filter(|(_, isr)| !isr.contains(&i32::from(longer)))
    });
    (story, longer, shorter)
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_longest_of_the_cut_logs_leads() {
    let (mut story, _, shorter) = both_cut("cut-longest");
    story.0.start(shorter, Under::Shim);
    story.pair("t");
    story.assert_has(0..8);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_longest_of_the_cut_logs_follows_if_it_was_away() {
    let (mut story, longer, shorter) = both_cut("cut-away");
    story.0.stop(longer);
    story.0.start(shorter, Under::Shim);
    story.wait_alone("t", shorter);
    story.0.start(longer, Under::Shim);
    story.pair("t");
    story.write(3..5);
    story.assert_has(0..5);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_compacted_copy_is_kept_while_its_leader_is_damaged() {
    let configs = ["min.insync.replicas=1", "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0"];
    let mut story = Story::new("compacted-kept", 3, &configs);
    let (leader, follower) = story.pair("t");
    let producer: BaseProducer = story.client().create().unwrap();
    let put = |key: &str, value: &str| {
        producer.send(BaseRecord::to("t").key(key).payload(value)).unwrap();
        producer.flush(DEADLINE).unwrap();
    };
    let has =
        |path: &PathBuf, value: &str| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(value);
    let paths = [leader, follower].map(|node| story.segment(node, "t"));
    [("a-key-that-leaves-space-for-a-blank", "precious"), ("b", "second"), ("c", "replaced"), ("d", "fourth")]
        .into_iter()
        .for_each(|(key, value)| put(key, value));
    wait_for("both copies are compacted", DEADLINE, || {
        put("c", "newer");
        paths.iter().all(|path| has(path, "fourth") && !has(path, "replaced")).then_some(())
    });
    [follower, leader].into_iter().for_each(|node| story.0.stop(node));
    story.damage(leader, "t", 0, 3);
    // With another CRC in its header, the batch is not known to be the leader's.
    story.0.forget(follower);
    let mut bytes = fs::read(&paths[1]).unwrap();
    let position = batches(&bytes).nth(1).unwrap().unwrap().position;
    bytes[position + 18] ^= 3;
    fs::write(&paths[1], bytes).unwrap();
    story.0.environment.push(("HIGHWATER_KAFKA_HIGHWATER_SCRUB_INTERVAL_MS", "1000"));
    story.0.start(follower, Under::Shim);
    // A follower that joined the ISR unaware of its damage could lead, and the copies would heal each other.
    wait_for("the follower's scrub", DEADLINE, || story.0.log(follower).contains("disk are damaged").then_some(()));
    story.0.environment.pop();
    story.0.start(leader, Under::Shim);
    wait_for("the leader knows that no replica can repair it", DEADLINE, || {
        story.0.log(leader).contains("awaited_brokers=[]").then_some(())
    });
    assert!(has(&paths[1], "precious"), "the last good copy of the record is gone");

    story.command(leader, "topic config set t unclean.leader.election.enable=true");
    story.pair("t");
}

#[test]
fn a_group_goes_back_when_the_only_copy_has_lost_its_end() {
    let mut story = Story::new("lost-end", 1, &[]);
    story.write(0..6);
    story.commit("g", 6);
    story.0.stop(1);
    story.0.forget(1);
    let bytes = fs::read(story.segment(1, "t")).unwrap();
    fs::write(story.segment(1, "t"), &bytes[..bytes.len() / 2]).unwrap();
    story.0.start(1, Under::Shim);
    story.write(3..10);
    assert_eq!(wait_for("the offset", DEADLINE, || story.committed("g")), Offset::Offset(3));
}

#[test]
fn a_group_goes_back_when_the_only_copy_is_cut_above_its_stored_high_watermark() {
    let mut story = Story::new("cut-end", 1, &[]);
    story.write(0..6);
    story.commit("g", 6);
    story.0.stop(1);
    story.damage(1, "t", 5, 3);
    fs::remove_file(story.0.data(1).join("partitions/high-watermarks")).unwrap();
    for name in ["checkpoint", "recovery-point"] {
        let _ = fs::remove_file(story.segment(1, "t").with_file_name(name));
    }
    story.0.start(1, Under::Shim);
    story.write(5..10);
    assert_eq!(wait_for("the offset", DEADLINE, || story.committed("g")), Offset::Offset(5));
}

#[test]
fn a_write_that_a_crash_left_out_makes_no_fork() {
    let mut story = Story::new("left-out", 1, &[]);
    story.write(0..4);
    // A fork at the log's end would lower this offset.
    story.commit("g", 6);
    story.0.stop(1);
    story.0.start(1, Under::Shim);
    story.assert_has(0..4);
    story.0.kill(1);
    story.0.forget(1);
    let path = story.segment(1, "t");
    let bytes = fs::read(&path).unwrap();
    let last = batches(&bytes).nth(3).unwrap().unwrap();
    let later = [&5i64.to_be_bytes()[..], &last.of(&bytes)[8..]].concat();
    fs::write(&path, [&bytes[..last.position + last.size], &[0; 1_024], &later].concat()).unwrap();
    story.0.start(1, Under::Shim);
    story.write(4..10);
    assert_eq!(wait_for("the offset", DEADLINE, || story.committed("g")), Offset::Offset(6));
    assert!(story.0.log(1).contains("a crash may have kept later writes"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_follower_gets_past_a_batch_that_is_given_up() {
    give_up_a_batch("a value of some length");
    // This batch has no room for a control record.
    give_up_a_batch("xy");
}

fn give_up_a_batch(value: &str) {
    let mut story = Story::new("given-up", 3, &["min.insync.replicas=1", "unclean.leader.election.enable=true"]);
    story.write(0..3);
    let (leader, follower) = story.pair("t");
    story.0.stop(follower);
    let producer: BaseProducer = story.client().set("enable.idempotence", "true").create().unwrap();
    producer.send(BaseRecord::<(), _>::to("t").payload(value)).unwrap();
    producer.flush(DEADLINE).unwrap();
    story.write(3..6);
    story.0.stop(leader);
    story.damage(leader, "t", 3, 3);
    story.0.start(leader, Under::Shim);
    story.wait_alone("t", leader);
    story.0.start(follower, Under::Shim);
    story.pair("t");
    story.0.stop(leader);
    story.wait_alone("t", follower);
    story.assert_has(0..6);
}

#[test]
fn a_bad_sector_in_an_index_stops_neither_reads_nor_writes() {
    let mut story = Story::new("bad-index", 1, &["index.interval.bytes=1", "segment.index.bytes=72"]);
    story.write(0..10);
    story.0.stop(1);
    let bad = |extension| Fault::BadPage { file: story.segment(1, "t").with_extension(extension), page: 0 };
    story.0.set_faults(1, &["index", "timeindex"].map(bad));
    story.0.start(1, Under::Shim);
    story.write(10..12);
    story.assert_has(0..12);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_leader_with_a_full_disk_stays_eligible() {
    let mut story = Story::new("full-eligible", 3, &["min.insync.replicas=2", "index.interval.bytes=1"]);
    // Each removed file frees space on the imitated disk, so the index must be larger than those of a start.
    let producer: BaseProducer = story.client().set("batch.num.messages", "1").create().unwrap();
    (0..2_000).for_each(|_| producer.send(BaseRecord::<(), _>::to("t").payload("x")).unwrap());
    producer.flush(DEADLINE).unwrap();
    let (leader, follower) = story.pair("t");
    story.0.stop(follower);
    story.wait_alone("t", leader);
    story.0.stop(leader);
    story.0.forget(leader);
    // The start needs space to make the indexes again.
    for extension in ["index", "timeindex"] {
        fs::remove_file(story.segment(leader, "t").with_extension(extension)).unwrap();
    }
    let below = story.segment(leader, "t").parent().unwrap().to_path_buf();
    story.0.set_faults(leader, &[Fault::Full { below, bytes: 0 }]);
    story.0.start(leader, Under::Shim);
    wait_for("no other replica can lead", DEADLINE, || story.0.log(leader).contains("can take over").then_some(()));
    story.0.start(follower, Under::Shim);
    story.wait_alone("t", follower);
    story.0.stop(follower);
    story.0.set_faults(leader, &[]);
    story.wait_alone("t", leader);
}

#[test]
fn an_abort_in_page_cache_mode_outlives_a_power_cut() {
    let mut story = Story::new("abort-power", 1, &["highwater.durability=page-cache", "flush.messages=3"]);
    let producer: BaseProducer = story.client().set("transactional.id", "x").create().unwrap();
    producer.init_transactions(DEADLINE).unwrap();
    producer.begin_transaction().unwrap();
    send(&producer, 0..3);
    producer.abort_transaction(DEADLINE).unwrap();
    // The next transaction begins only once the marker is acknowledged.
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), _>::to("ready").payload("x")).unwrap();
    producer.commit_transaction(DEADLINE).unwrap();
    story.0.kill(1);
    story.0.cut(1, Policy::DropAll);
    story.0.start(1, Under::Shim);
    producer.begin_transaction().unwrap();
    send(&producer, 3..5);
    producer.commit_transaction(DEADLINE).unwrap();
    wait_for("the commit is visible", DEADLINE, || read_all(&story.0.cluster.bootstrap(), "t", 1).pop());
    story.assert_has(3..5);
}
