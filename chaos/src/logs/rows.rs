//! Reads the records of a compacted replica from its segments, without the broker's help. They are not compressed.

use super::{HEADER, i32_at, producer_of, replica};
use crate::history::table::Row;
use std::collections::HashMap;
use std::path::Path;

/// The low byte of a batch's attributes, and two of its bits.
const ATTRIBUTES_AT: usize = 22;
const TRANSACTIONAL: u8 = 0x10;
const CONTROL: u8 = 0x20;
const COUNT_AT: usize = 57;
/// The key of a commit marker: version 0, type 1.
const COMMIT: &[u8] = &[0, 0, 0, 1];

struct Record<'a> {
    offset_delta: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

/// Returns the rows that a `read_committed` consumer would get from this replica, with their offsets.
pub fn committed(partition: &Path) -> anyhow::Result<Vec<(i64, Row)>> {
    let mut rows = Vec::new();
    let mut open: HashMap<i64, Vec<(i64, Row)>> = HashMap::new();
    for (batch, bytes) in replica(partition)? {
        let (producer, ..) = producer_of(&bytes);
        let Some(records) = records(&bytes) else {
            rows.push((batch.base, Row::of_bytes(None, None)));
            continue;
        };
        for Record { offset_delta, key, value } in records {
            let row = (batch.base + offset_delta, Row::of_bytes(key, value));
            if is_marker(&bytes) {
                rows.extend(open.remove(&producer).filter(|_| key == Some(COMMIT)).unwrap_or_default());
            } else if bytes[ATTRIBUTES_AT] & TRANSACTIONAL != 0 {
                open.entry(producer).or_default().push(row);
            } else {
                rows.push(row);
            }
        }
    }
    rows.sort_by_key(|(offset, _)| *offset);
    Ok(rows)
}

pub(super) fn is_marker(batch: &[u8]) -> bool {
    batch[ATTRIBUTES_AT] & CONTROL != 0
}

/// Returns `None` if the batch is damaged.
fn records(batch: &[u8]) -> Option<Vec<Record<'_>>> {
    let mut rest = &batch[HEADER..];
    let next = |_| {
        // A record begins with a byte of attributes and a timestamp.
        let mut record = field(&mut rest)??.get(1..)?;
        varint(&mut record)?;
        Some(Record { offset_delta: varint(&mut record)?, key: field(&mut record)?, value: field(&mut record)? })
    };
    (0..i32_at(batch, COUNT_AT)?).map(next).collect()
}

/// Takes a length and as many bytes. A negative length stands for null.
fn field<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match usize::try_from(varint(bytes)?) {
        Ok(length) => bytes.split_off(..length).map(Some),
        Err(_) => Some(None),
    }
}

fn varint(bytes: &mut &[u8]) -> Option<i64> {
    let mut zigzag = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
        }
    }
    None
}
