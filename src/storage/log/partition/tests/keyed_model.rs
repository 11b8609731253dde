//! Random lives of a compacted log, compared with a model of it: all records that were ever appended and not cut off.

use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::partition::log::PartitionLog;
use crate::partition::scrub::ScrubCursor;
use crate::testing::{KeyedRecord, compact, config, flush, keyed, open, records_of, store_recovery_point};
use highwater_ids::*;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_records::builder::BatchBuilder;
use highwater_records::compression::Compression;
use proptest::prelude::*;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
enum Event {
    RecoveryPoint,
    /// One batch. Each record is a key, and whether it is a tombstone.
    Append {
        records: Vec<(u8, bool)>,
        codec: u8,
        producer: i64,
    },
    NewEpoch,
    Roll,
    Compact {
        keys_max: usize,
        later_ms: i64,
    },
    Truncate(prop::sample::Index),
    AdvanceStart(prop::sample::Index),
    Crash,
    CleanStop,
}

fn event() -> impl Strategy<Value = Event> {
    let records = proptest::collection::vec((0u8..8, prop::bool::weighted(0.3)), 1..4);
    prop_oneof![
        3 => Just(Event::RecoveryPoint),
        14 => (records, 0u8..5, -1i64..2)
            .prop_map(|(records, codec, producer)| Event::Append { records, codec, producer }),
        2 => Just(Event::NewEpoch),
        3 => Just(Event::Roll),
        5 => (1usize..12, 0i64..1_500).prop_map(|(keys_max, later_ms)| Event::Compact { keys_max, later_ms }),
        1 => any::<prop::sample::Index>().prop_map(Event::Truncate),
        1 => any::<prop::sample::Index>().prop_map(Event::AdvanceStart),
        1 => Just(Event::Crash),
        1 => Just(Event::CleanStop),
    ]
}

/// Number of random lives. `LOG_MODEL_CASES=5000 cargo test -p highwater-log keyed_model` tries more.
fn cases() -> u32 {
    std::env::var("LOG_MODEL_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or(60)
}

fn small() -> LogConfig {
    LogConfig {
        segment_bytes: 600,
        index_interval_bytes: 120,
        compact: true,
        delete: false,
        delete_retention_ms: 1_000,
        ..config()
    }
}

#[derive(Default)]
struct Model {
    /// Records with the leader epoch in which they were written.
    records: Vec<(KeyedRecord, i32)>,
    start: i64,
    end: i64,
    /// Next sequence of each producer.
    sequences: BTreeMap<i64, i32>,
}

/// Returns the last of these records for each key.
fn newest<'a>(records: impl Iterator<Item = &'a KeyedRecord>) -> BTreeMap<String, KeyedRecord> {
    records.map(|record| (record.1.clone(), record.clone())).collect()
}

impl Model {
    fn check(&self, log: &PartitionLog) {
        assert_eq!((log.log_start().0, log.log_end().0), (self.start, self.end));
        let found = records_of(log);
        assert!(found.windows(2).all(|pair| pair[0].0 < pair[1].0), "offsets rise");
        for record in &found {
            let (_, epoch) = self.records.iter().find(|(one, _)| one == record).expect("the record was appended");
            assert_eq!(log.epoch_at(Offset(record.0)), Some(LeaderEpoch(*epoch)));
        }
        let expected = newest(self.records.iter().map(|(record, _)| record).filter(|record| record.0 >= self.start));
        let mut left = newest(found.iter());
        for (key, record) in &expected {
            match left.remove(key) {
                Some(found) => assert_eq!(&found, record, "the latest record of a key"),
                None => assert_eq!(record.2, None, "only a deleted key may be gone"),
            }
        }
        assert!(left.is_empty());
        let mut cursor = ScrubCursor::default();
        loop {
            let progress = log.reader().check(cursor, log.log_end(), 400).unwrap();
            assert_eq!(progress.damage, None);
            let Some(next) = progress.next else { break };
            cursor = next;
        }
    }
}

fn live(events: Vec<Event>) {
    let data = tempfile::tempdir().unwrap();
    let mut folder = LogFolder::open_with(data.path(), false, 3, FreeSpace::of(data.path())).unwrap();
    let mut log = open(&folder, small());
    let mut model = Model::default();
    let (mut epoch, mut now_ms, mut first_producer) = (0, 1_000, 0);
    for (step, event) in events.into_iter().enumerate() {
        match event {
            Event::RecoveryPoint => store_recovery_point(&mut log),
            Event::Append { records, codec, producer } => {
                let mut builder = BatchBuilder::new().compression(Compression::from_bits(codec).unwrap());
                if producer >= 0 {
                    let id = first_producer + producer;
                    let sequence = model.sequences.entry(id).or_default();
                    builder = builder.producer(ProducerId(id), ProducerEpoch(0), *sequence);
                    *sequence += records.len() as i32;
                }
                let named: Vec<_> = records
                    .iter()
                    .map(|(key, is_tombstone)| (format!("key {key}"), (!is_tombstone).then(|| format!("{step}"))))
                    .collect();
                let borrowed: Vec<_> = named.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
                let appended = log.append_as_leader(&keyed(builder, &borrowed), LeaderEpoch(epoch), 0).unwrap();
                assert!(!appended.duplicate, "a producer goes on from its last sequence");
                for (offset, (key, value)) in (appended.base_offset.0..).zip(named) {
                    model.records.push(((offset, key, value), epoch));
                }
                model.end = appended.end_offset.0;
            }
            Event::NewEpoch => {
                epoch += 1;
                log.begin_epoch(LeaderEpoch(epoch)).unwrap();
            }
            Event::Roll if log.active().size() > 0 => log.roll().unwrap(),
            Event::Roll => {}
            Event::Compact { keys_max, later_ms } => {
                now_ms += later_ms;
                flush(&mut log);
                compact(&mut log, now_ms, keys_max).unwrap();
            }
            Event::Truncate(at) => {
                let to = model.start + at.index((model.end - model.start + 1) as usize) as i64;
                log.truncate_to(Offset(to)).unwrap();
                assert!(log.log_end() <= Offset(to));
                model.end = log.log_end().0;
                model.start = model.start.min(model.end);
                model.records.retain(|(record, _)| record.0 < model.end);
                // Those that appended may have lost batches, so others go on.
                first_producer += 10;
                epoch += 1;
            }
            Event::AdvanceStart(at) => {
                model.start += at.index((model.end - model.start + 1) as usize) as i64;
                log.advance_log_start(Offset(model.start)).unwrap();
            }
            Event::Crash | Event::CleanStop => {
                let clean = matches!(event, Event::CleanStop);
                if clean {
                    log.close().unwrap();
                }
                drop((log, folder));
                folder = LogFolder::open_with(data.path(), clean, 3, FreeSpace::of(data.path())).unwrap();
                log = open(&folder, small());
            }
        }
        model.check(&log);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(cases()) })]
    #[test]
    fn a_compacted_log_keeps_the_latest_value_of_every_key(events in proptest::collection::vec(event(), 1..60)) {
        live(events);
    }
}
