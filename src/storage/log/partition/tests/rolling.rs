//! The configs that decide when a segment ends, and how its disk space is reserved.

use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::partition::log::PartitionLog;
use crate::testing::{Batch, config, new_folder, valid};
use highwater_ids::*;
use highwater_platform::disk;
use uuid::Uuid;

fn logs(folder: &LogFolder, count: i32, config: &LogConfig) -> Vec<PartitionLog> {
    let id = |partition| TopicPartition::new(TopicId(Uuid::from_u128(1)), partition);
    (0..count).map(|partition| folder.log(id(partition), "t", config.clone()).unwrap()).collect()
}

fn append(log: &mut PartitionLog, now_ms: i64) {
    log.append_as_leader(&valid(Batch::at(0).value(vec![7; 100]).bytes()), LeaderEpoch(0), now_ms).unwrap();
}

#[test]
fn with_a_jitter_segments_made_together_do_not_roll_together() {
    // How many of forty logs roll at an append after so many milliseconds.
    let rolled = |segment_jitter_ms, after_ms| {
        let (_data, folder) = new_folder(false);
        let config = LogConfig { segment_ms: 1_000, segment_jitter_ms, ..config() };
        let mut logs = logs(&folder, 40, &config);
        for log in &mut logs {
            append(log, 0);
            append(log, after_ms);
        }
        logs.iter().filter(|log| log.segments.len() == 2).count()
    };
    assert_eq!([rolled(0, 1_000), rolled(0, 1_001)], [0, 40]);
    // Chance gives another result once in a million million runs.
    assert!((1..40).contains(&rolled(1_000, 500)), "some roll, some do not");
    assert_eq!(rolled(500, 500), 0, "no segment rolls earlier than the jitter allows");
    assert_eq!(rolled(i64::MAX, 1_001), 40, "and none later than segment.ms");
}

#[test]
fn a_full_index_ends_its_segment() {
    let (_data, folder) = new_folder(false);
    // Every batch but the first of a segment gets a row of eight bytes.
    let config = LogConfig { segment_index_bytes: 24, index_interval_bytes: 0, ..config() };
    let log = &mut logs(&folder, 1, &config)[0];
    for _ in 0..12 {
        append(log, 0);
    }
    let bases: Vec<i64> = log.segments.iter().map(|segment| segment.base.0).collect();
    assert_eq!(bases, [0, 4, 8]);
}

#[test]
fn preallocate_reserves_a_whole_segment() {
    let length = |preallocate| {
        let (_data, folder) = new_folder(false);
        let config = LogConfig { segment_bytes: 3 << 20, preallocate, ..config() };
        let log = &mut logs(&folder, 1, &config)[0];
        append(log, 0);
        let reserved = disk::len(&log.segments[0].log.path()).unwrap();
        log.close().unwrap();
        assert_eq!(disk::len(&log.segments[0].log.path()).unwrap(), log.size_bytes(), "a clean close frees the rest");
        reserved
    };
    assert_eq!(length(true), 3 << 20);
    assert!(length(false) < 1 << 20);
}
