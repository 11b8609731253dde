//! Checks compacted topics. Each copy of a log must have the latest value of every key, and no value of a deleted key.

use super::verdict::{Anomaly, Kind, Verdict};
use crate::history::History;
use crate::history::table::{Content, Fate, Key, KeyWrite, TableCopy};
use std::collections::{BTreeMap, HashSet};

#[cfg(test)]
mod tests;

/// A partition with fewer committed writes need not have been compacted.
const JUDGED_WRITES_MIN: usize = 200;

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    let writes = all_writes(history);
    verdict.counts.key_writes = writes.len();
    let mut most_rows = BTreeMap::new();
    for copy in &history.table.copies {
        let name = format!("{} of {}", history.place(copy.place), copy.holder);
        let found = check_copy(&by_key(&writes, copy), copy);
        verdict.anomalies.extend(found.into_iter().map(|(kind, why)| Anomaly::new(kind, format!("{name}: {why}"))));
        let most = most_rows.entry(copy.place).or_insert(0);
        *most = copy.rows.len().max(*most);
    }
    verdict.counts.rows_left = most_rows.values().sum();
}

/// Whether compaction has done its work in all these copies.
pub fn are_compacted(history: &History, copies: &[TableCopy]) -> bool {
    let writes = all_writes(history);
    copies.iter().all(|copy| missing_compaction(&by_key(&writes, copy), copy).is_none())
}

fn all_writes(history: &History) -> Vec<KeyWrite> {
    let mut writes = history.table.writes.clone();
    for (transaction, fate) in history.transactions.all.iter().zip(super::transactions::fates(history)) {
        let sent_ms = transaction.began_ms;
        writes.extend(transaction.rows.iter().map(|&(place, row)| KeyWrite { place, row, sent_ms, fate }));
    }
    writes
}

type WritesByKey = BTreeMap<Key, Vec<KeyWrite>>;

fn by_key(writes: &[KeyWrite], copy: &TableCopy) -> WritesByKey {
    let mut keys = WritesByKey::new();
    for write in writes.iter().filter(|write| write.place == copy.place) {
        keys.entry(write.row.key).or_default().push(*write);
    }
    keys
}

fn check_copy(keys: &WritesByKey, copy: &TableCopy) -> Vec<(Kind, String)> {
    let mut found = Vec::new();
    let mut latest = BTreeMap::new();
    for (offset, row) in &copy.rows {
        latest.insert(row.key, (*offset, row.content));
        let same = || keys.get(&row.key).into_iter().flatten().filter(|write| write.row == *row);
        let kind = match row.content {
            Content::Corrupt => Kind::Corrupt,
            _ if same().next().is_none() => Kind::Phantom,
            _ if same().all(|write| write.fate == Fate::Aborted) => Kind::AbortedRead,
            _ => continue,
        };
        found.push((kind, format!("key {} has {} at offset {offset}", row.key, row.content)));
    }
    for (key, writes) in keys {
        let Some(at) = writes.iter().rposition(|write| write.fate == Fate::Committed) else { continue };
        let content = latest.get(key).map_or(Content::Tombstone, |(_, content)| *content);
        // A later write with an unknown fate may have replaced the last committed one.
        if writes[at..].iter().any(|write| write.fate != Fate::Aborted && write.row.content == content) {
            continue;
        }
        let KeyWrite { row, sent_ms, .. } = writes[at];
        let kind = match row.content {
            Content::Tombstone if copy.may_miss_deletions => continue,
            Content::Tombstone => Kind::KeyCameBack,
            _ => Kind::LatestValueLost,
        };
        let has =
            latest.get(key).map_or("no record".into(), |(offset, content)| format!("{content} at offset {offset}"));
        found.push((kind, format!("key {key} has {has}, but its last write was {} at {sent_ms} ms", row.content)));
    }
    found.extend(missing_compaction(keys, copy).map(|why| (Kind::NotCompacted, why)));
    found
}

/// Returns a complaint unless half of the records are gone, and a tombstone too. Without that, the other checks prove
/// nothing about compaction.
fn missing_compaction(keys: &WritesByKey, copy: &TableCopy) -> Option<String> {
    let is_committed = |write: &&KeyWrite| write.fate == Fate::Committed;
    let written = keys.values().flatten().filter(is_committed).count();
    if written < JUDGED_WRITES_MIN {
        return None;
    }
    if copy.rows.len() > written / 2 {
        return Some(format!("{} of {written} records are still there", copy.rows.len()));
    }
    let present: HashSet<Key> = copy.rows.iter().map(|(_, row)| row.key).collect();
    let last_rows = keys.values().filter_map(|writes| writes.iter().rfind(is_committed)).map(|write| write.row);
    let deleted: Vec<Key> = last_rows.filter(|row| row.content == Content::Tombstone).map(|row| row.key).collect();
    let keeps_all = !deleted.is_empty() && deleted.iter().all(|key| present.contains(key));
    keeps_all.then(|| format!("all {} deleted keys still have their tombstones", deleted.len()))
}
