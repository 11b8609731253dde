//! Bounds how far all batches of one produce may grow together.
//!
//! Each batch has a limit of its own. But a few kilobytes can reach that limit, and a request can hold thousands of
//! such batches.

use highwater_records::error::RecordError;
use highwater_replica::produce::checks::{Prepared, Refusal, UncheckedRecords};

/// Decompressed bytes that are divided evenly among the batches of a request.
const SHARED_BYTES: usize = 1 << 30;
/// A batch's share is at least this many times its size.
const SHARE_GROWTH_MIN: usize = 64;
/// How many batches of a request may exceed their share, up to their own limit.
const LARGE_BATCHES_MAX: usize = 16;
/// Bytes that a request may gain because its topics store another codec. They stay in memory until the append.
const GAINED_BYTES_MAX: usize = 256 << 20;
/// How many times its size a batch may grow on a thread that also serves others.
const CHEAP_GROWTH_MAX: usize = 16;

/// Prepares a batch on a serving thread. Returns `None` if it grows so much that it needs a thread of its own.
pub(crate) fn prepare_cheaply(records: &UncheckedRecords) -> Option<Prepared> {
    match records.prepare_within(CHEAP_GROWTH_MAX * records.bytes.len()) {
        Err(Refusal::Record(RecordError::TooLarge(_))) => None,
        prepared => Some(prepared),
    }
}

/// Prepares the batches of a request, in order. Each of its `partition_count` partitions has a share, refused ones too,
/// so the outcome for a batch does not depend on the partitions that this broker hosts. Neither a batch nor the gain of
/// all batches may exceed `memory_max`.
pub(crate) fn prepare_all(unchecked: &[UncheckedRecords], partition_count: usize, memory_max: usize) -> Vec<Prepared> {
    prepare_all_within(unchecked, SHARED_BYTES / partition_count.max(1) * unchecked.len(), memory_max)
}

fn prepare_all_within(unchecked: &[UncheckedRecords], shared_bytes: usize, memory_max: usize) -> Vec<Prepared> {
    let even_share = shared_bytes / unchecked.len().max(1);
    let (mut large_batches, mut gained_bytes) = (0, 0);
    let prepare = |records: &UncheckedRecords| {
        if gained_bytes > GAINED_BYTES_MAX.min(memory_max) {
            return Err(Refusal::RequestTooLarge);
        }
        let own_max = records.decompressed_max().min(memory_max);
        let share = even_share.max(records.bytes.len().saturating_mul(SHARE_GROWTH_MIN)).min(own_max);
        let batches = match records.prepare_within(share) {
            Err(Refusal::Record(RecordError::TooLarge(_))) if share < own_max => {
                large_batches += 1;
                if large_batches > LARGE_BATCHES_MAX {
                    return Err(Refusal::RequestTooLarge);
                }
                records.prepare_within(own_max)?
            }
            prepared => prepared?,
        };
        gained_bytes += batches.bytes.len().saturating_sub(records.bytes.len());
        Ok(batches)
    };
    unchecked.iter().map(prepare).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_records::builder::BatchBuilder;
    use highwater_records::compression::Compression;
    use highwater_replica::produce::topic_rules::ProduceRules;

    /// Counts how many of `count` tiny batches pass, if each grows to 400 kB and the topic stores `compression`.
    fn accepted(count: usize, compression: Option<Compression>) -> usize {
        let mut builder = BatchBuilder::new().compression(Compression::Zstd);
        builder.append(0, None, Some(&vec![0; 400_000]), &[]);
        let bytes = builder.build().unwrap();
        let rules = ProduceRules {
            schemas: Default::default(),
            schedule: None,
            keys_required: false,
            compression,
            compression_level: None,
            batch_bytes_max: 1 << 20,
            is_append_time: true,
            timestamp_before_max_ms: 0,
            timestamp_after_max_ms: 0,
        };
        let batch = |_| UncheckedRecords { version: 9, bytes: bytes.clone(), rules, now_ms: 0, is_from_broker: false };
        prepare_all_within(&(0..count).map(batch).collect::<Vec<_>>(), 1 << 20, 1 << 20).iter().flatten().count()
    }

    #[test]
    fn many_small_bombs_in_one_request_are_refused() {
        assert_eq!(accepted(2, None), 2);
        assert_eq!(accepted(100, None), LARGE_BATCHES_MAX);
        assert_eq!(accepted(100, Some(Compression::None)), 3);
    }
}
