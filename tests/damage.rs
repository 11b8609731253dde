//! Flips bits and loses sectors on the disks of real nodes. No acked record may be lost, and the nodes must repair the
//! damaged replicas.

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::metrics::sum;
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::{Cluster, HIGHWATER, wait_for};
use highwater::records::batch::batches;
use powercut::Fault;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const PARTITIONS: i32 = 3;
const DEADLINE: Duration = Duration::from_secs(120);

/// A byte of a record in a segment, with its right value.
struct RecordByte {
    path: PathBuf,
    position: usize,
    original: u8,
}

impl RecordByte {
    /// Chooses a byte that the node does not write again by itself. A checkpoint repeats the journal's first entry of a
    /// log, which has up to 64 KiB, and a direct write repeats the last block.
    fn choose(path: &Path) -> Option<RecordByte> {
        let bytes = fs::read(path).ok()?;
        let mut end = 0;
        let mut ends = batches(&bytes).flatten().map(|batch| {
            end += batch.size;
            end
        });
        let position = ends.find(|end| *end > (64 << 10) + 3)? - 3;
        ends.find(|end| *end > position + 4096)?;
        Some(RecordByte { path: path.to_path_buf(), position, original: bytes[position] })
    }

    /// Flips two bits, because a start would correct one without a leader.
    fn flip(&self) {
        let file = fs::OpenOptions::new().write(true).open(&self.path).expect("a segment");
        file.write_all_at(&[self.original ^ 12], self.position as u64).expect("flipped");
    }

    fn is_repaired(&self) -> bool {
        fs::read(&self.path).is_ok_and(|bytes| bytes.get(self.position) == Some(&self.original))
    }
}

/// Waits until one node has enough records in the file of each partition of topic `t`, and chooses a byte in each.
fn choose_bytes(cluster: &Cluster, node: u16) -> Vec<RecordByte> {
    wait_for("each segment has enough records", DEADLINE, || {
        let folders = fs::read_dir(cluster.node_dir(node).join("data/partitions")).ok()?.flatten();
        let ours = folders.filter(|folder| folder.file_name().to_string_lossy().starts_with("t-"));
        let chosen = ours.filter_map(|folder| RecordByte::choose(&folder.path().join("00000000000000000000.log")));
        Some(Vec::from_iter(chosen)).filter(|chosen| chosen.len() == PARTITIONS as usize)
    })
}

fn wait_repaired(flipped: &[RecordByte]) {
    wait_for("every damaged replica is repaired", DEADLINE, || {
        flipped.iter().all(RecordByte::is_repaired).then_some(())
    });
}

/// A running `highwater cluster watch` that writes its events to a file.
struct Watch {
    child: Child,
    path: PathBuf,
}

impl Watch {
    /// Returns once the command watches, because it prints no earlier events.
    fn start(cluster: &Cluster) -> Watch {
        let path = cluster.dir.join("watch.json");
        let out = fs::File::create(&path).expect("a file");
        let mut command = Command::new(HIGHWATER);
        command.args(["cluster", "watch", "--progress", "-o", "json", "--admin", &cluster.admin(1)]);
        let child = command.stdin(Stdio::null()).stdout(out).spawn().expect("cluster watch starts");
        let watch = Watch { child, path };
        wait_for("a line of cluster watch", DEADLINE, || (fs::metadata(&watch.path).ok()?.len() > 0).then_some(()));
        watch
    }

    fn has(&self, event: &str, broker: u16) -> bool {
        let text = fs::read_to_string(&self.path).unwrap_or_default();
        let mut events = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        events.any(|found| found["event"] == event && found["broker"] == broker)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_scrub_finds_flipped_bits_and_the_node_repairs_itself_under_load() {
    let sets = ["highwater.scrub.interval.ms=1000", "highwater.scrub.bytes.per.second=100000000"];
    let cluster = Cluster::start("scrub", 3, &sets);
    cluster.create_topic("t", PARTITIONS, 3, &[]);
    let mut load = Load::start(&cluster.bootstrap(), "t", PARTITIONS);
    let watch = Watch::start(&cluster);
    // Node 1 leads some of these partitions and follows in the others, so both repairs are tested.
    let flipped = choose_bytes(&cluster, 1);
    flipped.iter().for_each(RecordByte::flip);
    wait_repaired(&flipped);
    load.wait_acked(500, DEADLINE);
    wait_for("an event reports the damage", DEADLINE, || watch.has("replica_damaged", 1).then_some(()));
    wait_for("the metrics show that the damage was found and repaired", DEADLINE, || {
        let found = sum(&cluster, &[1], "highwater_damage_found_total")?;
        (found >= 1.0 && sum(&cluster, &[1], "highwater_replicas_damaged")? == 0.0).then_some(())
    });
    assert!(cluster.log(1).contains("damage"), "the node logs the damage");
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", PARTITIONS));
}

#[test]
fn bits_that_flipped_while_a_node_was_down_are_repaired_before_it_joins_an_isr() {
    let cluster = Cluster::start("flipped", 3, &[]);
    cluster.create_topic("t", PARTITIONS, 3, &[]);
    // A replay of the journal would mend small records without the help of a leader.
    let mut load = Load::start_with_large_records(&cluster.bootstrap(), "t", PARTITIONS);
    let flipped = choose_bytes(&cluster, 2);
    cluster.kill(2);
    flipped.iter().for_each(RecordByte::flip);
    cluster.start_node(2);
    wait_repaired(&flipped);
    wait_for("the node reports the damage", DEADLINE, || {
        (sum(&cluster, &[2], "highwater_damage_found_total")? >= 1.0).then_some(())
    });
    load.wait_acked(20, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", PARTITIONS));
}

/// Starts nodes with one partition of topic `t`, and makes one page of its leader's log unreadable. `page_of` gets the
/// size of that file.
fn with_bad_sector(name: &str, nodes: u16, page_of: fn(u64) -> u64) -> (PowerCutCluster, Load, u16) {
    let mut powered = PowerCutCluster::new(name, nodes);
    powered.keep_leaders();
    powered.start_all(Under::Shim);
    powered.create_topic("t", 1);
    let mut load = Load::start_with_small_batches(&powered.cluster.bootstrap(), "t");
    load.wait_acked(10_000, DEADLINE);
    load.finish();
    // After a restart no node has the records in memory.
    (1..=nodes).for_each(|node| powered.stop(node));
    // Some responses of the repair then end inside the bad page.
    powered.environment.push(("HIGHWATER_KAFKA_REPLICA_FETCH_MAX_BYTES", "1024"));
    powered.start_all(Under::Shim);
    powered.wait_in_sync("t");
    let leader = wait_for("a leader", DEADLINE, || u16::try_from(powered.partitions("t")?.first()?.0).ok());
    let folders = fs::read_dir(powered.data(leader).join("partitions")).expect("the node has partitions").flatten();
    let folder = folders.into_iter().find(|folder| folder.file_name().to_string_lossy().starts_with("t-"));
    let file = folder.expect("the partition's folder").path().join("00000000000000000000.log");
    let bytes = fs::metadata(&file).expect("a segment").len();
    assert!(bytes > 16 * 4096, "the log has only {bytes} bytes");
    powered.set_faults(leader, &[Fault::BadPage { file, page: page_of(bytes) }]);
    (powered, load, leader)
}

#[test]
fn a_consumer_gets_past_a_bad_sector_and_the_replica_is_repaired_in_place() {
    let (mut powered, load, victim) = with_bad_sector("bad-sector", 3, |bytes| bytes / 4096 - 12);
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 1));
    wait_for("the repair", DEADLINE, || powered.log(victim).contains("were replaced with the leader's").then_some(()));
    assert!(powered.log(victim).contains("the disk cannot read the batch"), "the node names the cause");
    powered.wait_in_sync("t");
    for other in (1..=3).filter(|node| *node != victim) {
        powered.cluster.cli(victim, &["broker", "drain", &other.to_string()]).assert_ok("drain");
    }
    wait_for("the repaired replica leads again", DEADLINE, || {
        (powered.partitions("t")?.first()?.0 == i32::from(victim)).then_some(())
    });
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 1));
    assert!(powered.is_running(victim));
}

/// A write of a part of the last page fails too, so the replica must cut its log.
#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_bad_sector_at_the_end_of_a_log_takes_no_folder_offline() {
    let (mut powered, load, victim) = with_bad_sector("bad-sector-last", 3, |bytes| (bytes - 1) / 4096);
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 1));
    wait_for("the repair", DEADLINE, || {
        let log = powered.log(victim);
        (log.contains("truncated where the damage begins") || log.contains("were replaced")).then_some(())
    });
    powered.wait_in_sync("t");
    assert!(powered.is_running(victim));
}

#[test]
fn the_only_replica_reports_a_bad_sector_and_serves_the_records_behind_it() {
    let (mut powered, load, node) = with_bad_sector("bad-sector-alone", 1, |bytes| bytes / 4096 - 12);
    let bootstrap = powered.cluster.bootstrap();
    let consumer: BaseConsumer =
        ClientConfig::new().set("bootstrap.servers", &bootstrap).set("group.id", "g").create().expect("a consumer");
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset("t", 0, Offset::Beginning).expect("an offset");
    consumer.assign(&assignment).expect("assigned");
    wait_for("the node reports the loss", DEADLINE, || {
        consumer.poll(Duration::from_millis(10));
        powered.log(node).contains("ACKNOWLEDGED RECORDS ARE DAMAGED").then_some(())
    });
    let last = i64::try_from(load.acks.count()).expect("few records") - 1;
    assignment.set_partition_offset("t", 0, Offset::Offset(last)).expect("an offset");
    consumer.assign(&assignment).expect("assigned");
    wait_for("the last record is read", DEADLINE, || {
        consumer.poll(Duration::from_millis(10))?.ok().filter(|record| record.offset() == last).map(drop)
    });
    Load::start(&bootstrap, "t", 1).wait_acked(100, DEADLINE);
    assert!(powered.is_running(node));
}
