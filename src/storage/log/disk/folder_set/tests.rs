//! Two real folders: placement, losses at a start, and moves beside other changes of the log and beside crashes.

use super::copy::LogCopy;
use super::opening::FolderSetConfig;
use super::*;
use crate::error::{AppendError, MoveError};
use crate::inspect::batches::Found;
use crate::inspect::journaled::JournaledLogs;
use crate::testing::{Batch, compact, config, flush, keyed, records_of, valid};
use highwater_platform::disk;
use highwater_platform::disk::faults::{Fault, Operation, arm, end_after};
use highwater_records::builder::BatchBuilder;
use std::path::PathBuf;
use uuid::Uuid;

fn id(partition: i32) -> TopicPartition {
    TopicPartition::new(TopicId(Uuid::from_u128(1)), partition)
}

struct Node(tempfile::TempDir);

impl Node {
    fn new() -> Node {
        Node(tempfile::tempdir().unwrap())
    }

    /// Partition 0 has records in folder "a", partition 1 in "b".
    fn with_records() -> Node {
        let node = Node::new();
        let set = node.start();
        for (partition, name) in [(0, "a"), (1, "b")] {
            set.request_move(id(partition), &node.path(name), 0).unwrap();
            write(&mut open(&set, partition), 12);
        }
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn config(&self, names: &[&str]) -> FolderSetConfig {
        let folders = names.iter().map(|name| self.path(name)).collect();
        FolderSetConfig { folders, ..FolderSetConfig::of_data_dir(self.0.path(), false) }
    }

    fn open(&self) -> FolderSet {
        FolderSet::open(&self.config(&["a", "b"])).unwrap()
    }

    fn start(&self) -> FolderSet {
        let set = self.open();
        set.note_loss_reported().unwrap();
        set
    }

    /// Begins to move partition 0 to "b".
    fn begin_move(&self, set: &FolderSet) -> LogCopy {
        set.request_move(id(0), &self.path("b"), 0).unwrap();
        set.begin_copy(id(0), "t", 1).unwrap()
    }
}

fn open(set: &FolderSet, partition: i32) -> PartitionLog {
    let config = LogConfig { compact: true, segment_bytes: 700, index_interval_bytes: 120, ..config() };
    set.log(id(partition), "t", config).unwrap()
}

fn write(log: &mut PartitionLog, count: usize) {
    for i in 0..count {
        let (key, value) = (format!("{}", i % 5), format!("{i} of {count}"));
        log.append_as_leader(&keyed(BatchBuilder::new(), &[(&key, Some(&value))]), LeaderEpoch(0), 0).unwrap();
    }
    flush(log);
}

fn lost(set: &FolderSet) -> Vec<TopicPartition> {
    set.find_lost([id(0), id(1)].into_iter())
}

#[test]
fn new_replicas_are_spread_by_free_space() {
    let node = Node::new();
    let set = node.start();
    let counts = || set.statuses().iter().map(|status| status.replicas).collect::<Vec<_>>();
    (0..6).for_each(|partition| drop(open(&set, partition)));
    assert_eq!(counts(), [3, 3]);
    set.members()[0].online().unwrap().go_offline(&"test");
    (6..8).for_each(|partition| drop(open(&set, partition)));
    assert_eq!(counts(), [3, 5], "an offline folder gets none");
}

#[test]
fn a_cut_hides_the_high_watermark_in_the_former_folder_of_a_replica() {
    let node = Node::with_records();
    let set = node.start();
    let former = set.members()[1].online().unwrap();
    former.store_high_watermarks(&[(id(0), Offset(12))].into()).unwrap();
    assert_eq!(set.load_high_watermarks().unwrap()[&id(0)], Offset(12));
    open(&set, 0).truncate_to(Offset(5)).unwrap();
    assert_eq!(set.load_high_watermarks().unwrap()[&id(0)], Offset::ZERO);
}

#[test]
fn an_emptied_folder_loses_its_replicas_until_that_is_reported() {
    let node = Node::with_records();
    assert_eq!(lost(&node.open()), []);
    disk::remove_dir_all(&node.path("b/partitions")).unwrap();
    assert_eq!(lost(&node.open()), [id(1)]);
    assert_eq!(lost(&node.open()), [id(1)], "the process before ended without a report");
    assert!(!node.open().has_lost_all());
    disk::remove_dir_all(&node.path("a/partitions")).unwrap();
    assert!(node.open().has_lost_all());
    assert_eq!(lost(&node.start()), []);
}

#[test]
fn a_missing_folder_is_offline_and_distrusted_when_it_returns() {
    let node = Node::with_records();
    disk::rename(&node.path("b"), &node.path("away")).unwrap();
    for _ in 0..2 {
        let set = node.open();
        assert_eq!(lost(&set), [id(1)]);
        set.note_loss_reported().unwrap();
        assert!(matches!(set.log(id(1), "t", config()), Err(FolderError::Offline { .. })));
    }
    // Without the folder in its configuration, the node makes an empty replica.
    drop(open(&FolderSet::open(&node.config(&["a"])).unwrap(), 1));
    disk::rename(&node.path("away"), &node.path("b")).unwrap();
    let set = node.open();
    assert_eq!(lost(&set), [id(1)]);
    assert_eq!(open(&set, 1).log_end(), Offset(12), "the records beat the empty replica");
}

#[test]
fn a_failure_is_remembered_even_if_the_disk_takes_no_marker() {
    let node = Node::with_records();
    let set = node.start();
    set.members()[1].online().unwrap().go_offline(&"test");
    set.note_failures().unwrap();
    drop(set);
    disk::remove_file(&node.path("b/partitions/.lossy")).unwrap();
    assert_eq!(lost(&node.open()), [id(1)]);
}

#[test]
fn folders_may_change_their_paths_and_mistakes_are_refused() {
    let node = Node::with_records();
    let refusal = |config| FolderSet::open(&config).err().expect("refused").to_string();
    assert!(refusal(node.config(&["a"])).contains("still holds 1 replicas"));
    assert!(refusal(node.config(&["a", "b", "b/../a"])).contains("list only one"));
    assert!(refusal(FolderSetConfig { node: BrokerId(2), ..node.config(&["a", "b"]) }).contains("belongs to node 1"));
    disk::rename(&node.path("a"), &node.path("c")).unwrap();
    assert_eq!(lost(&FolderSet::open(&node.config(&["b", "c", "new"])).unwrap()), []);
}

#[test]
fn a_recovery_keeps_the_replicas_of_a_survivor_and_sets_those_of_a_lost_node_aside() {
    let node = Node::with_records();
    let replicas = |recovery: u128, is_registered| {
        let recovery = Some(RecoveryId(uuid::Uuid::from_u128(recovery)));
        let set = FolderSet::open(&FolderSetConfig { recovery, is_registered, ..node.config(&["a", "b"]) }).unwrap();
        set.found().unwrap().len()
    };
    assert_eq!((replicas(1, true), replicas(1, false)), (2, 2), "a later loss of the data folder is an ordinary one");
    assert_eq!(replicas(2, false), 0);
    let aside = node.path("a").join(format!("partitions-before-{}", uuid::Uuid::from_u128(2)));
    assert!(disk::list(&aside).unwrap().iter().any(|entry| entry.name.starts_with("t-0")));
}

#[test]
fn the_replicas_of_the_last_release_are_trusted_and_not_left_behind() {
    let node = Node::new();
    drop(LogFolder::open(node.0.path(), true).unwrap().log(id(0), "t", config()).unwrap());
    assert!(matches!(FolderSet::open(&node.config(&["a"])), Err(FolderError::Misconfigured { .. })));
    let set = FolderSet::open(&node.config(&["", "a"])).unwrap();
    assert!(!set.has_lost_all() && !lost(&set).contains(&id(0)));
}

#[test]
fn a_move_follows_each_change_of_the_log() {
    let changes: [fn(&mut PartitionLog); 5] = [
        |_| {},
        |log| log.truncate_to(Offset(3)).unwrap(),
        |log| log.restart_at(Offset(100)).unwrap(),
        |log| log.advance_log_start(Offset(10)).unwrap(),
        |log| assert!(compact(log, 0, 100).unwrap().is_some()),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        // The change comes within a round, after so many pieces.
        for moment in [1, 2, 4] {
            let node = Node::with_records();
            let set = node.start();
            let (mut log, mut copy, mut pieces) = (open(&set, 0), node.begin_move(&set), 0);
            write(&mut log, 9);
            let (reader, layout) = (log.reader(), log.layout());
            let mut pace = |_| {
                pieces += 1;
                if pieces == moment {
                    change(&mut log);
                    write(&mut log, 20);
                }
                true
            };
            copy.catch_up(&layout, &mut pace).unwrap();
            assert!(pieces >= moment);
            let before = records_of(&log);
            set.switch(&mut log, &mut copy, Offset::ZERO).unwrap();
            assert!(log.folder().starts_with(node.path("b")));
            assert_eq!(records_of(&log), before, "change {number} at {moment}");
            write(&mut log, 1);
            assert_eq!(reader.range().1, log.log_end(), "an old reader sees the new log");
            let after = records_of(&log);
            drop((log, copy, set));
            assert_eq!(records_of(&open(&node.start(), 0)), after, "change {number} at {moment}, after a restart");
        }
    }
}

#[test]
fn a_moved_log_knows_its_producers_and_its_epoch() {
    let node = Node::with_records();
    let set = node.start();
    let (mut log, mut copy) = (open(&set, 0), node.begin_move(&set));
    let batch = valid(Batch::at(0).producer(7, 0, 0).bytes());
    log.append_as_leader(&batch, LeaderEpoch(0), 0).unwrap();
    log.begin_epoch(LeaderEpoch(4)).unwrap();
    set.switch(&mut log, &mut copy, Offset::ZERO).unwrap();
    assert_eq!(log.latest_epoch(), Some((LeaderEpoch(4), Offset(13))));
    assert!(log.append_as_leader(&batch, LeaderEpoch(4), 0).unwrap().duplicate);
}

#[test]
fn a_crash_at_any_change_of_a_move_leaves_the_whole_log() {
    for changes in 0.. {
        let node = Node::with_records();
        let set = node.start();
        let (mut log, mut copy) = (open(&set, 0), node.begin_move(&set));
        let before = records_of(&log);
        let armed = end_after(node.0.path(), changes);
        let is_done = set.switch(&mut log, &mut copy, Offset::ZERO).is_ok() && set.online().count() == 2;
        drop((log, copy, set, armed));
        let set = node.start();
        assert_eq!(records_of(&open(&set, 0)), before, "after {changes} changes");
        assert_eq!(set.found().unwrap().len(), 2, "one copy of each partition after {changes} changes");
        assert!(changes > 0 || set.is_moving_to(id(0), 1), "the move goes on");
        if is_done {
            return assert!(changes > 10 && set.number_of(id(0)) == Some(1));
        }
    }
}

#[test]
fn a_log_stays_and_serves_if_its_target_fails_or_is_full() {
    for fault in [Fault::full_after(100), Fault::broken(Operation::Sync)] {
        let node = Node::with_records();
        let set = node.start();
        let (mut log, mut copy) = (open(&set, 0), node.begin_move(&set));
        let _armed = arm(&node.path("b"), fault);
        assert!(set.switch(&mut log, &mut copy, Offset::ZERO).is_err());
        write(&mut log, 1);
        assert_eq!((records_of(&log).len(), set.number_of(id(0))), (13, Some(0)));
        assert_eq!(set.is_replica_offline(id(1)), fault.operation == Operation::Sync);
    }
}

#[test]
fn a_passing_error_in_a_switch_takes_no_folder_offline() {
    for (operation, below) in
        [(Operation::Open, "a"), (Operation::Open, "b"), (Operation::Create, ""), (Operation::Write, "")]
    {
        let node = Node::with_records();
        let set = node.start();
        let (mut log, mut copy) = (open(&set, 0), node.begin_move(&set));
        write(&mut log, 3);
        let path = if below == "a" { log.folder().to_path_buf() } else { node.path(below) };
        let armed = arm(&path, Fault { operation, ..Fault::full_after(0) });
        assert!(set.switch(&mut log, &mut copy, Offset::ZERO).is_err());
        drop(armed);
        assert_eq!(set.online().count(), 2, "{operation:?} below {below:?}");
        write(&mut log, 20);
        drop((log, copy, set));
        assert_eq!(records_of(&open(&node.start(), 0)).len(), 35);
    }
}

#[test]
fn a_log_moves_off_a_disk_without_a_free_byte() {
    let node = Node::with_records();
    let set = node.start();
    let (mut log, mut copy) = (open(&set, 0), node.begin_move(&set));
    write(&mut log, 3);
    let _armed = arm(&node.path("a"), Fault::full_after(0));
    set.switch(&mut log, &mut copy, Offset::ZERO).unwrap();
    assert_eq!((records_of(&log).len(), set.online().count()), (15, 2));
}

#[test]
fn a_move_takes_a_tail_along_that_the_full_disk_refuses() {
    let node = Node::with_records();
    let set = node.start();
    let (mut log, mut copy) = (open(&set, 0), node.begin_move(&set));
    log.set_write_path(crate::config::WritePath::Deferred);
    log.append_as_leader(&keyed(BatchBuilder::new(), &[("last", Some("value"))]), LeaderEpoch(0), 0).unwrap();
    let _armed = arm(&node.path("a"), Fault::full_after(0));
    set.switch(&mut log, &mut copy, Offset::ZERO).unwrap();
    assert_eq!((records_of(&log).len(), set.online().count()), (13, 2));
}

#[test]
fn the_reserve_refuses_records_and_moves_but_not_compaction() {
    let node = Node::with_records();
    let set = node.start();
    let mut log = open(&set, 0);
    set.members()[0].check(Some(1 << 62));
    let refused = log.append_as_leader(&valid(Batch::at(0).bytes()), LeaderEpoch(0), 0);
    assert!(matches!(refused, Err(AppendError::NoSpace)));
    assert!(matches!(set.request_move(id(1), &node.path("a"), 1), Err(MoveError::NoRoom { .. })));
    assert!(compact(&mut log, 0, 100).unwrap().is_some());
    log.allow_reserve();
    write(&mut log, 20);
}

#[test]
fn a_deletion_removes_no_file_before_it_is_durable_and_is_finished_by_the_next_start() {
    let node = Node::with_records();
    let set = node.start();
    let folders =
        || disk::list(&node.path("a/partitions")).unwrap().into_iter().filter(|e| e.name.starts_with("t-")).count();
    let armed = arm(&node.path("a"), Fault::broken(Operation::Sync));
    assert!(set.delete_all(&[id(0), id(1)]).is_err());
    set.online().for_each(|folder| folder.context().remover.wait());
    assert_eq!(folders(), 1);
    drop((set, armed));
    let set = node.start();
    set.online().for_each(|folder| folder.context().remover.wait());
    assert_eq!((folders(), set.found().unwrap()), (0, Vec::new()));
}

#[test]
fn a_move_lowers_a_high_watermark_from_before_a_cut() {
    let node = Node::with_records();
    let set = node.start();
    let mut log = open(&set, 0);
    set.members()[1].online().unwrap().store_high_watermarks(&[(id(0), Offset(12))].into()).unwrap();
    let collect = || {
        log.truncate_to(Offset(5)).unwrap();
        set.switch(&mut log, &mut node.begin_move(&set), Offset(5)).unwrap();
        assert_eq!(set.load_high_watermarks().unwrap()[&id(0)], Offset(5), "the mark of an earlier stay");
        [(id(0), Offset(12))].into()
    };
    set.store_high_watermarks(collect).unwrap();
    assert_eq!(set.load_high_watermarks().unwrap()[&id(0)], Offset(5), "a mark that was collected before the cut");
}

#[test]
fn a_second_copy_on_a_full_disk_holds_up_no_start_and_keeps_its_journaled_records() {
    let node = Node::new();
    let set = node.start();
    let [first, second] = [0, 1].map(|number| set.members()[number].online().unwrap().clone());
    write(&mut second.log(id(0), "t", config()).unwrap(), 12);
    assert!(first.context().journal.checkpoint().unwrap());
    let mut log = first.log(id(0), "t", config()).unwrap();
    log.allow_journaled_first_flush();
    log.append_as_leader(&valid(Batch::at(0).bytes()), LeaderEpoch(0), 0).unwrap();
    let task = log.begin_journaled_flush().unwrap();
    log.end_flush(&task, &task.sync());
    let (directory, segment) = (log.folder().to_path_buf(), log.folder().join("00000000000000000000.log"));
    drop((task, log, first, second, set));
    disk::remove_file(&segment).unwrap();
    let mut logs = JournaledLogs::default();
    assert_eq!(logs.segments(&directory).unwrap(), std::slice::from_ref(&segment));
    assert!(matches!(logs.open(&segment).unwrap().walk(Offset::ZERO).step(), Ok(Found::Batch(_))));

    let full = arm(&directory, Fault::full_after(0));
    let set = node.open();
    assert!(set.members()[0].online().unwrap().is_replay_postponed());
    assert_eq!(open(&set, 0).log_end(), Offset(12));
    drop((set, full));
    assert_eq!(node.open().stray_totals().folders, 1);
    let stray = disk::list(&node.path("a/partitions")).unwrap().into_iter().find(|it| it.name.ends_with("-stray"));
    let kept = directory.with_file_name(stray.unwrap().name).join(segment.file_name().unwrap());
    assert_eq!(disk::read_file(&kept).unwrap(), Some(Batch::at(0).bytes()));
}
