//! The records of share states in `__consumer_offsets`. Each value is a whole state, so compaction suffices.
//!
//! ```text
//! key    version i16 (0x4857) · topic id · partition i32 · the group's id in UTF-8, to the end
//! value  version i16 (0) · state epoch i32 · leader epoch i32 · sequence u64 · start i64 · runs, to the end
//! run    gap after the run before, or after the start · length − 1 · delivery count × 8 + state; three zigzag varints
//! ```
//!
//! Kafka's tools and releases before 0.4 skip keys of an unknown version.

use super::states::PartitionState;
use crate::error::OffsetRecordError;
use bytes::{Buf, BufMut, BytesMut};
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::share_state::{RunState, StoredRun};
use highwater_records::varint::{put_long, take_long};
use uuid::Uuid;

/// "HW". Kafka numbers its own keys from 0.
const KEY_VERSION: i16 = 0x4857;
const VALUE_VERSION: i16 = 0;
const KEY_FIXED_BYTES: usize = 2 + 16 + 4;
const VALUE_FIXED_BYTES: usize = 2 + 4 + 4 + 8 + 8;

pub(crate) fn encode_key(group: &str, partition: TopicPartition) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(KEY_FIXED_BYTES + group.len());
    bytes.put_i16(KEY_VERSION);
    bytes.put_u128(partition.topic.0.as_u128());
    bytes.put_i32(partition.partition);
    bytes.put_slice(group.as_bytes());
    bytes
}

/// Returns `None` for the key of another kind of record.
pub fn decode_key(mut bytes: &[u8]) -> Result<Option<(&str, TopicPartition)>, OffsetRecordError> {
    if !bytes.starts_with(&KEY_VERSION.to_be_bytes()) {
        return Ok(None);
    }
    if bytes.len() < KEY_FIXED_BYTES {
        return Err(OffsetRecordError::Truncated(bytes.len()));
    }
    bytes.advance(2);
    let partition = TopicPartition::new(TopicId(Uuid::from_u128(bytes.get_u128())), bytes.get_i32());
    Ok(Some((std::str::from_utf8(bytes).map_err(|_| OffsetRecordError::NotText)?, partition)))
}

pub(crate) fn encode_value(state: &PartitionState) -> Vec<u8> {
    let mut bytes = BytesMut::with_capacity(VALUE_FIXED_BYTES + 5 * state.runs.len());
    bytes.put_i16(VALUE_VERSION);
    bytes.put_i32(state.state_epoch);
    bytes.put_i32(state.leader_epoch.0);
    bytes.put_u64(state.sequence);
    bytes.put_i64(state.start.0);
    let mut next = state.start.0;
    for run in &state.runs {
        put_long(&mut bytes, run.first.0 - next);
        put_long(&mut bytes, run.last - run.first);
        put_long(&mut bytes, i64::from(run.delivery_count) * 8 + i64::from(run.state.code()));
        next = run.last.0 + 1;
    }
    bytes.into()
}

pub fn decode_value(mut bytes: &[u8]) -> Result<PartitionState, OffsetRecordError> {
    if bytes.len() < VALUE_FIXED_BYTES {
        return Err(OffsetRecordError::Truncated(bytes.len()));
    }
    let version = bytes.get_i16();
    if version != VALUE_VERSION {
        return Err(OffsetRecordError::Version(version));
    }
    let (state_epoch, leader_epoch) = (bytes.get_i32(), LeaderEpoch(bytes.get_i32()));
    let (sequence, start) = (bytes.get_u64(), Offset(bytes.get_i64()));
    let (mut runs, mut next) = (Vec::new(), start.0);
    while !bytes.is_empty() {
        let run = decode_run(&mut bytes, next).ok_or(OffsetRecordError::BadRun)?;
        next = run.last.0 + 1;
        runs.push(run);
    }
    Ok(PartitionState { state_epoch, leader_epoch, sequence, start, runs })
}

fn decode_run(bytes: &mut &[u8], next: i64) -> Option<StoredRun> {
    let mut take = || take_long(bytes).filter(|number| *number >= 0);
    let first = next.checked_add(take()?).filter(|first| *first >= 0)?;
    let last = first.checked_add(take()?).filter(|last| *last < i64::MAX)?;
    let packed = take()?;
    let state = RunState::from_code(i8::try_from(packed % 8).ok()?)?;
    Some(StoredRun { first: Offset(first), last: Offset(last), state, delivery_count: i16::try_from(packed / 8).ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offsets;
    use proptest::prelude::*;

    const STATES: [RunState; 4] =
        [RunState::Available, RunState::Acknowledged, RunState::Archiving, RunState::Archived];

    fn state(start: i64, steps: &[(i64, i64, usize, i16)]) -> PartitionState {
        let mut next = start;
        let runs = steps.iter().map(|&(gap, more, state, delivery_count)| {
            let first = next + gap;
            next = first + more + 1;
            StoredRun { first: Offset(first), last: Offset(first + more), state: STATES[state], delivery_count }
        });
        let runs = runs.collect();
        PartitionState { state_epoch: 7, leader_epoch: LeaderEpoch(2), sequence: 3, start: Offset(start), runs }
    }

    #[test]
    fn the_stored_bytes_stay_as_they_are() {
        let key = encode_key("a:b", TopicPartition::new(TopicId(Uuid::from_u128(1)), 2));
        assert_eq!(key, [&b"HW"[..], &[0; 15], &[1, 0, 0, 0, 2], b"a:b"].concat());
        let fixed = [0, 0, 0, 0, 0, 7, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 10];
        let runs = [0, 0, 32, 2, 0xd8, 4, 4];
        assert_eq!(encode_value(&state(10, &[(0, 0, 0, 2), (1, 300, 1, 0)])), [&fixed[..], &runs].concat());
    }

    proptest! {
        #[test]
        fn records_are_read_as_they_were_written(
            group in ".*",
            place in any::<(u128, i32)>(),
            start in 0..1i64 << 62,
            steps in prop::collection::vec((0..1i64 << 40, 0..1i64 << 40, 0..4usize, 0..=i16::MAX), 0..40),
        ) {
            let partition = TopicPartition::new(TopicId(Uuid::from_u128(place.0)), place.1);
            let key = encode_key(&group, partition);
            prop_assert_eq!(decode_key(&key), Ok(Some((group.as_str(), partition))));
            prop_assert_eq!(offsets::decode_key(&key), Ok(None), "no committed offset has this key");
            let state = state(start, &steps);
            prop_assert_eq!(decode_value(&encode_value(&state)), Ok(state));
        }

        #[test]
        fn any_bytes_give_an_error_or_ordered_runs(start in any::<i64>(), tail in any::<Vec<u8>>()) {
            let _any_outcome = decode_key(&[&b"HW"[..], &tail].concat());
            if let Ok(read) = decode_value(&[encode_value(&state(start, &[])), tail].concat()) {
                prop_assert!(read.runs.windows(2).all(|pair| pair[0].last < pair[1].first));
                prop_assert!(read.lag(Offset(0), Offset(100)) <= 100);
            }
        }
    }
}
