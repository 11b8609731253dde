use super::*;
use crate::history::table::Row;
use crate::history::transactions::Transaction;
use crate::history::{PlaceName, Value};
use Fate::{Aborted, Committed, Unknown};

fn put(key: Key, sequence: u64) -> Row {
    Row { key, content: Content::Value(Value::new(0, sequence)) }
}

fn delete(key: Key) -> Row {
    Row { key, content: Content::Tombstone }
}

fn history(writes: &[(Row, Fate)], copies: &[&[Row]]) -> History {
    let place = PlaceName { topic: "t".into(), partition: 0, page_cache: false };
    let mut history = History { places: vec![place], ..History::default() };
    history.table.writes = writes.iter().map(|&(row, fate)| KeyWrite { place: 0, row, sent_ms: 0, fate }).collect();
    for rows in copies {
        let rows = (0..).zip(rows.iter().copied()).collect();
        history.table.copies.push(TableCopy { holder: "node".into(), place: 0, rows, may_miss_deletions: false });
    }
    history
}

fn kinds(history: &History) -> Vec<Kind> {
    crate::checker::check(history).anomalies.iter().map(|anomaly| anomaly.kind).collect()
}

#[test]
fn replicas_may_differ_in_old_records_but_each_needs_the_latest() {
    let writes = [(put(1, 0), Committed), (put(1, 1), Committed)];
    assert_eq!(kinds(&history(&writes, &[&[put(1, 0), put(1, 1)], &[put(1, 1)]])), []);
    for wrong in [&[put(1, 0)][..], &[], &[put(1, 1), put(1, 0)]] {
        assert_eq!(kinds(&history(&writes, &[&[put(1, 1)], wrong])), [Kind::LatestValueLost], "{wrong:?}");
    }
}

#[test]
fn a_value_must_not_outlive_its_tombstone() {
    let writes = [(put(1, 0), Committed), (delete(1), Committed)];
    assert_eq!(kinds(&history(&writes, &[&[put(1, 0), delete(1)], &[delete(1)], &[]])), []);
    let mut came_back = history(&writes, &[&[], &[put(1, 0)]]);
    assert_eq!(kinds(&came_back), [Kind::KeyCameBack]);
    came_back.table.copies[1].may_miss_deletions = true;
    assert_eq!(kinds(&came_back), []);
}

#[test]
fn an_unknown_write_may_count_until_a_later_one_is_acked() {
    let writes = [(put(1, 0), Unknown), (put(1, 1), Committed), (put(1, 2), Unknown)];
    assert_eq!(kinds(&history(&writes, &[&[put(1, 1)], &[put(1, 2)]])), []);
    assert_eq!(kinds(&history(&writes, &[&[put(1, 0)]])), [Kind::LatestValueLost]);
}

#[test]
fn an_aborted_write_replaces_nothing() {
    let with = |aborted: Row, rows: &[Row]| {
        let mut history = history(&[(put(1, 0), Committed)], &[rows]);
        history.transactions.all =
            vec![Transaction { rows: vec![(0, aborted)], fate: Aborted, ..Transaction::new(0, 0) }];
        kinds(&history)
    };
    assert_eq!(with(put(1, 1), &[put(1, 0)]), []);
    assert_eq!(with(delete(1), &[]), [Kind::LatestValueLost]);
    assert_eq!(with(put(1, 1), &[put(1, 1)]), [Kind::LatestValueLost, Kind::AbortedRead]);
}

#[test]
fn records_that_nobody_sent_are_found() {
    let corrupt = Row::of_bytes(Some(b"2"), Some(b"other bytes"));
    assert_eq!(kinds(&history(&[], &[&[put(1, 0), corrupt]])), [Kind::Phantom, Kind::Corrupt]);
}

#[test]
fn old_values_and_tombstones_must_really_go() {
    let all: Vec<Row> = (0..300).map(|sequence| put(1, sequence)).chain([delete(2)]).collect();
    let writes: Vec<_> = all.iter().map(|row| (*row, Committed)).collect();
    assert_eq!(kinds(&history(&writes, &[&all[..300]])), [Kind::NotCompacted]);
    assert_eq!(kinds(&history(&writes, &[&all[299..]])), [Kind::NotCompacted]);
    assert_eq!(kinds(&history(&writes, &[&all[299..300]])), []);
}
