//! Reads partition logs as they lie on disk: segments of v2 record batches. The active segment ends in zeros.

use anyhow::Context;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub mod rows;

/// Bytes of the base offset and of the length field, which the length does not count.
const OVERHEAD: usize = 12;
const HEADER: usize = 61;
const MAGIC_AT: usize = 16;
const LAST_DELTA_AT: usize = 23;
const PRODUCER_ID_AT: usize = 43;
const PRODUCER_EPOCH_AT: usize = 51;
const BASE_SEQUENCE_AT: usize = 53;
/// The first two bytes of the producer ids under which brokers write dead letters and due records.
const TRANSFER_PREFIX: i64 = 0x4857;

/// One batch within a segment's bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    pub base: i64,
    /// The offset after its last record.
    pub end: i64,
    pub bytes: std::ops::Range<usize>,
}

type WithBytes = (Batch, Vec<u8>);

fn i32_at(bytes: &[u8], at: usize) -> Option<i32> {
    Some(i32::from_be_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

/// Returns the batches from the start up to the first that is not whole, or not a batch.
pub fn batches(bytes: &[u8]) -> Vec<Batch> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(batch) = batch_at(bytes, at) {
        at = batch.bytes.end;
        found.push(batch);
    }
    found
}

fn batch_at(bytes: &[u8], at: usize) -> Option<Batch> {
    let rest = bytes.get(at..)?;
    let base = i64::from_be_bytes(rest.get(..8)?.try_into().ok()?);
    let length = usize::try_from(i32_at(rest, 8)?).ok()? + OVERHEAD;
    let last_delta = i32_at(rest, LAST_DELTA_AT)?;
    let is_batch = length >= HEADER && length <= rest.len() && rest[MAGIC_AT] == 2 && last_delta >= 0;
    is_batch.then(|| Batch { base, end: base + i64::from(last_delta) + 1, bytes: at..at + length })
}

/// Returns the partition folders of a data folder, sorted: ("topic-partition", path).
pub fn partitions(data: &Path) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let folder = data.join("partitions");
    let mut found = Vec::new();
    if !folder.exists() {
        // The node never got this far.
        return Ok(found);
    }
    for entry in std::fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // "topic-0.<32 hex digits>"; removed ones have a longer suffix.
        if let Some((shown, id)) = name.rsplit_once('.')
            && id.len() == 32
            && entry.file_type()?.is_dir()
        {
            found.push((shown.to_string(), entry.path()));
        }
    }
    found.sort();
    Ok(found)
}

/// Returns a partition's segments, oldest first.
pub fn segments(partition: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(partition).with_context(|| partition.display().to_string())? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            found.push(path);
        }
    }
    // Names are base offsets in twenty digits.
    found.sort();
    Ok(found)
}

/// Returns the base offset of a replica's first segment.
pub fn local_start(partition: &Path) -> anyhow::Result<i64> {
    Ok(segments(partition)?.first().and_then(|first| first.file_stem()?.to_str()?.parse().ok()).unwrap_or(0))
}

/// Returns all batches of a replica, in order, with their bytes.
fn replica(partition: &Path) -> anyhow::Result<Vec<WithBytes>> {
    let mut all = Vec::new();
    for segment in segments(partition)? {
        let bytes = std::fs::read(&segment).with_context(|| segment.display().to_string())?;
        all.extend(batches(&bytes).into_iter().map(|batch| {
            let body = bytes[batch.bytes.clone()].to_vec();
            (batch, body)
        }));
    }
    Ok(all)
}

/// Compares replicas batch by batch below `high_watermark`, and returns the first difference of each. A replica is
/// named by its node. The replicas of a tiered partition may begin anywhere.
pub fn differences(replicas: &[(u16, PathBuf)], high_watermark: i64, is_tiered: bool) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    let mut first: Option<(u16, Vec<WithBytes>)> = None;
    for (node, path) in replicas {
        let mut log = replica(path)?;
        log.retain(|(batch, _)| batch.base < high_watermark);
        found.extend(gap(*node, &log, if is_tiered { local_start(path)? } else { 0 }, high_watermark));
        match &first {
            None => first = Some((*node, log)),
            Some((other, reference)) => found.extend(difference(*other, reference, *node, &log)),
        }
    }
    Ok(found)
}

/// Compares a replica that is out of sync with a whole one. It may lack batches, but must not have other ones.
pub fn divergence(whole: (u16, &Path), behind: (u16, &Path)) -> anyhow::Result<Option<String>> {
    Ok(difference(whole.0, &replica(whole.1)?, behind.0, &replica(behind.1)?))
}

/// Returns the breaks in the sequences of idempotent producers, in one replica. A batch that is there twice or that is
/// missing shows here, even if the clients noticed nothing.
pub fn broken_sequences(partition: &Path) -> anyhow::Result<Vec<String>> {
    let mut producers: BTreeMap<i64, (i16, i32, i64)> = BTreeMap::new();
    let mut found = Vec::new();
    for (batch, bytes) in replica(partition)? {
        let (producer, epoch, sequence) = producer_of(&bytes);
        if producer < 0 || rows::is_marker(&bytes) {
            continue;
        }
        // The sequence of a transfer numbers its batches, and a new leader skips ahead.
        let is_transfer = producer >> 48 == TRANSFER_PREFIX;
        let next = sequence.wrapping_add(if is_transfer { 1 } else { i32::try_from(batch.end - batch.base)? });
        let follows = |expected: i32| sequence == expected || (is_transfer && sequence > expected);
        if let Some((last_epoch, expected, offset)) = producers.get(&producer)
            && (epoch < *last_epoch || (epoch == *last_epoch && !follows(*expected)))
        {
            found.push(format!(
                "producer {producer} epoch {epoch} has sequence {sequence} at offset {}, after epoch {last_epoch} up to \
                 sequence {} at offset {offset}",
                batch.base,
                expected.wrapping_sub(1)
            ));
        }
        producers.insert(producer, (epoch, next, batch.base));
    }
    Ok(found)
}

fn producer_of(bytes: &[u8]) -> (i64, i16, i32) {
    let id = bytes[PRODUCER_ID_AT..PRODUCER_ID_AT + 8].try_into().expect("eight bytes");
    let epoch = bytes[PRODUCER_EPOCH_AT..PRODUCER_EPOCH_AT + 2].try_into().expect("two bytes");
    let sequence = bytes[BASE_SEQUENCE_AT..BASE_SEQUENCE_AT + 4].try_into().expect("four bytes");
    (i64::from_be_bytes(id), i16::from_be_bytes(epoch), i32::from_be_bytes(sequence))
}

/// Returns a complaint if a log has a gap between its start and the high watermark.
fn gap(node: u16, log: &[WithBytes], start: i64, high_watermark: i64) -> Option<String> {
    let mut next = start;
    for (batch, _) in log {
        if batch.base != next {
            return Some(format!("node {node} has offset {} after {next}", batch.base));
        }
        next = batch.end;
    }
    (next < high_watermark).then(|| format!("node {node} ends at {next}, below the high watermark {high_watermark}"))
}

/// Compares two logs from the later of their starts on.
fn difference(a: u16, one: &[WithBytes], b: u16, other: &[WithBytes]) -> Option<String> {
    let start = one.first()?.0.base.max(other.first()?.0.base);
    let is_before = |(batch, _): &&WithBytes| batch.end <= start;
    let (batch, left, right) = one
        .iter()
        .skip_while(is_before)
        .zip(other.iter().skip_while(is_before))
        .find(|((_, left), (_, right))| left != right)
        .map(|((batch, left), (_, right))| (batch, left, right))?;
    let at = left.iter().zip(right).position(|(x, y)| x != y).unwrap_or(left.len().min(right.len()));
    let hex = |bytes: &[u8]| bytes.iter().take(HEADER).map(|byte| format!("{byte:02x}")).collect::<String>();
    Some(format!(
        "the batch at offset {} differs from its byte {at} on: node {a} ({} bytes) {} …, node {b} ({} bytes) {} …",
        batch.base,
        left.len(),
        hex(left),
        right.len(),
        hex(right)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(base: i64, records: i32, fill: u8) -> Vec<u8> {
        let mut bytes = vec![fill; HEADER + 10];
        let length = i32::try_from(bytes.len() - OVERHEAD).unwrap();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        bytes[MAGIC_AT] = 2;
        bytes[LAST_DELTA_AT..LAST_DELTA_AT + 4].copy_from_slice(&(records - 1).to_be_bytes());
        bytes
    }

    fn write(name: &str, logs: &[&[Vec<u8>]]) -> PathBuf {
        let folder = std::env::temp_dir().join(format!("chaos-logs-{}-{name}", std::process::id()));
        let _ = std::fs::remove_dir_all(&folder);
        std::fs::create_dir_all(&folder).unwrap();
        for (number, batches) in logs.iter().enumerate() {
            std::fs::write(folder.join(format!("{number:020}.log")), batches.concat()).unwrap();
        }
        folder
    }

    #[test]
    fn reading_ends_at_zeros_and_at_an_incomplete_batch() {
        let whole = [batch(0, 3, 1), batch(3, 1, 2)].concat();
        let found = batches(&[whole.clone(), vec![0; 500]].concat());
        assert_eq!(found.iter().map(|batch| (batch.base, batch.end)).collect::<Vec<_>>(), [(0, 3), (3, 4)]);
        assert_eq!(batches(&whole[..whole.len() - 1]).len(), 1);
        assert_eq!(batches(&[]).len(), 0);
    }

    fn of_producer(base: i64, records: i32, epoch: i16, sequence: i32) -> Vec<u8> {
        let mut bytes = batch(base, records, 0);
        bytes[PRODUCER_ID_AT..PRODUCER_ID_AT + 8].copy_from_slice(&9i64.to_be_bytes());
        bytes[PRODUCER_EPOCH_AT..PRODUCER_EPOCH_AT + 2].copy_from_slice(&epoch.to_be_bytes());
        bytes[BASE_SEQUENCE_AT..BASE_SEQUENCE_AT + 4].copy_from_slice(&sequence.to_be_bytes());
        bytes
    }

    #[test]
    fn a_duplicate_or_missing_batch_breaks_the_producers_sequence() {
        let broken = |name: &str, batches: &[Vec<u8>]| {
            let folder = write(name, &[batches]);
            let found = broken_sequences(&folder).unwrap();
            std::fs::remove_dir_all(folder).unwrap();
            found.len()
        };
        let first = || of_producer(0, 3, 0, 0);
        let of_none = batch(3, 1, 0xff);
        assert_eq!(broken("good", &[first(), of_none, of_producer(4, 2, 0, 3), of_producer(6, 1, 1, 0)]), 0);
        assert_eq!(broken("twice", &[first(), of_producer(3, 3, 0, 0)]), 1);
        assert_eq!(broken("missing", &[first(), of_producer(3, 3, 0, 4)]), 1);
        assert_eq!(broken("old", &[of_producer(0, 3, 1, 0), of_producer(3, 3, 0, 3)]), 1);

        let step = |base, sequence| {
            let mut bytes = of_producer(base, 3, 0, sequence);
            bytes[PRODUCER_ID_AT..PRODUCER_ID_AT + 8].copy_from_slice(&(TRANSFER_PREFIX << 48).to_be_bytes());
            bytes
        };
        assert_eq!(broken("steps", &[step(0, 0), step(3, 1), step(6, 900)]), 0);
        assert_eq!(broken("step-twice", &[step(0, 7), step(3, 7)]), 1);
        assert_eq!(broken("old-step", &[step(0, 7), step(3, 6)]), 1);
    }

    #[test]
    fn only_tiered_replicas_may_lack_their_first_segments() {
        let whole = write("whole", &[&[batch(0, 1, 1), batch(1, 1, 2), batch(2, 1, 3)]]);
        let tail = |name, last| {
            let folder = write(name, &[&[], &[batch(1, 1, 2), batch(2, 1, last)]]);
            std::fs::remove_file(folder.join(format!("{:020}.log", 0))).unwrap();
            [(1, whole.clone()), (2, folder)]
        };
        let (same, other) = (tail("same", 3), tail("other", 4));
        assert_eq!(differences(&same, 3, true).unwrap(), Vec::<String>::new());
        assert_eq!(differences(&same, 3, false).unwrap(), ["node 2 has offset 1 after 0"]);
        assert!(differences(&other, 3, true).unwrap()[0].starts_with("the batch at offset 2 differs"));
        for folder in [&whole, &same[1].1, &other[1].1] {
            std::fs::remove_dir_all(folder).unwrap();
        }
    }

    #[test]
    fn replicas_may_roll_segments_elsewhere_but_not_differ_below_the_high_watermark() {
        let a = write("a", &[&[batch(0, 2, 7), batch(2, 2, 7)], &[batch(4, 1, 1)]]);
        let b = write("b", &[&[batch(0, 2, 7)], &[batch(2, 2, 7), batch(4, 1, 9)]]);
        let both = [(1, a.clone()), (2, b.clone())];
        assert_eq!(differences(&both, 4, false).unwrap(), Vec::<String>::new());
        let found = differences(&both, 5, false).unwrap();
        assert!(found.len() == 1 && found[0].starts_with("the batch at offset 4 differs"), "{found:?}");
        let found = differences(&both, 6, false).unwrap();
        assert!(found[0].contains("node 1 ends at 5"), "{found:?}");
        let behind = write("behind", &[&[batch(0, 2, 7)]]);
        assert_eq!(divergence((1, &a), (3, &behind)).unwrap(), None);
        assert!(divergence((1, &a), (2, &b)).unwrap().is_some());
        for folder in [a, b, behind] {
            std::fs::remove_dir_all(folder).unwrap();
        }
    }
}
