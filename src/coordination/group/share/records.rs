//! The records of share states in `__consumer_offsets`.
//!
//! ```text
//! key    version i16 (0x4857) · topic id · partition i32 · the group's id in UTF-8, to the end
//!        version i16 (0x4858) · slot u32 · the same three fields
//! value  version i16 · state epoch i32 · leader epoch i32 · sequence u64 · start i64 · the rest, to the end
//!        version 1: a protobuf `ShareState`; version 0, which only releases before 0.6 wrote: runs
//! run    gap after the run before, or after the start · length − 1 · delivery count × 8 + state; three zigzag varints
//! ```
//!
//! A record without a slot holds a whole state. A large state would make each acknowledgement expensive, so its changes
//! are patches, which are applied in the order of the log. Each patch also repeats some unchanged runs, and this
//! *sweep* moves through all offsets. After one turn, the records before the turn are needless. Turns use the even and
//! the odd slots in turn, so compaction removes only needless records.
//!
//! Kafka's tools skip keys of an unknown version.

use super::states::{NextState, PartitionState};
use crate::error::OffsetRecordError;
use crate::offsets::records::Pair;
use bytes::{Buf, BufMut};
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::share_state::patch::{ALL_OFFSETS, Patch};
use highwater_metadata::share_state::{RUNS_MAX, RunState, StoredRun};
use highwater_platform::simulated;
use highwater_proto::metadata::{ShareState, Sweep};
use highwater_records::varint::take_long;
use prost::Message;
use uuid::Uuid;

/// "HW". Kafka numbers its own keys from 0.
const KEY_VERSION: i16 = 0x4857;
const SLOT_KEY_VERSION: i16 = 0x4858;
const PLAIN_VALUE: i16 = 0;
const PROTOBUF_VALUE: i16 = 1;
const KEY_FIXED_BYTES: usize = 16 + 4;
const VALUE_FIXED_BYTES: usize = 2 + 4 + 4 + 8 + 8;
/// The runs that each patch repeats. A state with up to twice as many is stored whole.
const SWEPT_RUNS: u64 = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateKey<'a> {
    pub group: &'a str,
    pub partition: TopicPartition,
    pub slot: Option<u32>,
}

/// Adds the records that lead from one state to the next, and notes in the next state where the sweep goes on.
pub(crate) fn encode(
    group: &str,
    partition: TopicPartition,
    before: Option<&PartitionState>,
    next: Option<&mut NextState>,
    records: &mut Vec<Pair>,
) {
    let key = |slot| encode_key(StateKey { group, partition, slot });
    let sweep = before.and_then(|before| before.sweep).unwrap_or_default();
    let swept_runs = simulated::limit("swept runs", SWEPT_RUNS) as usize;
    let is_patched = |NextState { state, changed }: &NextState| {
        let is_patch = !changed.is_empty() && !changed.contains(&ALL_OFFSETS);
        state.runs.len() > if is_patch { 2 * swept_runs } else { RUNS_MAX }
    };
    match next {
        Some(next) if is_patched(next) => {
            let NextState { state, changed } = next;
            let from = Offset(sweep.next_offset);
            let end = state.runs.within(from..ALL_OFFSETS.end).nth(swept_runs).map(|run| run.first);
            changed.push(from..end.unwrap_or(ALL_OFFSETS.end));
            state.sweep = Some(Sweep {
                next_slot: if end.is_some() { sweep.next_slot + 2 } else { 1 - sweep.next_slot % 2 },
                next_offset: end.map_or(0, |end| end.0),
                slots_end: sweep.slots_end.max(sweep.next_slot + 1),
            });
            let patch = state.runs.patch_of(std::mem::take(changed));
            records.push((key(Some(sweep.next_slot)), Some(encode_value(state, &patch))));
        }
        next => {
            // This record comes first, because it makes the slots needless.
            let value = next.map(|NextState { state, .. }| {
                state.sweep = None;
                encode_value(state, &Patch::whole(state.runs.iter().copied().collect()))
            });
            records.push((key(None), value));
            records.extend((0..sweep.slots_end).map(|slot| (key(Some(slot)), None)));
        }
    }
}

fn encode_key(StateKey { group, partition, slot }: StateKey<'_>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(6 + KEY_FIXED_BYTES + group.len());
    bytes.put_i16(if slot.is_some() { SLOT_KEY_VERSION } else { KEY_VERSION });
    bytes.extend(slot.into_iter().flat_map(u32::to_be_bytes));
    bytes.put_u128(partition.topic.0.as_u128());
    bytes.put_i32(partition.partition);
    bytes.put_slice(group.as_bytes());
    bytes
}

/// Returns `None` for the key of another kind of record.
pub fn decode_key(mut bytes: &[u8]) -> Result<Option<StateKey<'_>>, OffsetRecordError> {
    let length = bytes.len();
    let slot = match bytes.try_get_i16() {
        Ok(KEY_VERSION) => None,
        Ok(SLOT_KEY_VERSION) => Some(bytes.try_get_u32().map_err(|_| OffsetRecordError::Truncated(length))?),
        _ => return Ok(None),
    };
    if bytes.len() < KEY_FIXED_BYTES {
        return Err(OffsetRecordError::Truncated(length));
    }
    let partition = TopicPartition::new(TopicId(Uuid::from_u128(bytes.get_u128())), bytes.get_i32());
    let group = std::str::from_utf8(bytes).map_err(|_| OffsetRecordError::NotText)?;
    Ok(Some(StateKey { group, partition, slot }))
}

fn encode_value(state: &PartitionState, patch: &Patch) -> Vec<u8> {
    let PartitionState { sweep, reset_in_mirror_of_ms, .. } = *state;
    let (extras, job) = (Some(state.extras.clone()), state.job.clone());
    let message = ShareState { extras, job, sweep, reset_in_mirror_of_ms, ..patch.encode() };
    let mut bytes = Vec::with_capacity(VALUE_FIXED_BYTES + 8 * patch.runs.len());
    bytes.put_i16(PROTOBUF_VALUE);
    bytes.put_i32(state.state_epoch);
    bytes.put_i32(state.leader_epoch.0);
    bytes.put_u64(state.sequence);
    bytes.put_i64(state.start.0);
    bytes.extend(message.encode_to_vec());
    bytes
}

/// Returns the state after a record. A patch needs the state `before` it.
pub fn decode_value(mut bytes: &[u8], before: Option<&PartitionState>) -> Result<PartitionState, OffsetRecordError> {
    if bytes.len() < VALUE_FIXED_BYTES {
        return Err(OffsetRecordError::Truncated(bytes.len()));
    }
    let version = bytes.get_i16();
    let (state_epoch, leader_epoch) = (bytes.get_i32(), LeaderEpoch(bytes.get_i32()));
    let (sequence, start) = (bytes.get_u64(), Offset(bytes.get_i64()));
    let (patch, ShareState { extras, job, sweep, reset_in_mirror_of_ms, .. }) = match version {
        PLAIN_VALUE => (decode_runs(bytes, start), ShareState::default()),
        PROTOBUF_VALUE => {
            let message = ShareState::decode(bytes).map_err(|_| OffsetRecordError::BadRun)?;
            (Patch::decode(&message), message)
        }
        _ => return Err(OffsetRecordError::Version(version)),
    };
    let mut runs = before.map(|before| before.runs.clone()).unwrap_or_default();
    runs.apply(&patch.ok_or(OffsetRecordError::BadRun)?, start);
    let extras = extras.unwrap_or_default();
    Ok(PartitionState { state_epoch, leader_epoch, sequence, start, runs, extras, job, reset_in_mirror_of_ms, sweep })
}

fn decode_runs(mut bytes: &[u8], start: Offset) -> Option<Patch> {
    let (mut runs, mut next) = (Vec::new(), start.0);
    while !bytes.is_empty() {
        let run = decode_run(&mut bytes, next)?;
        next = run.last.0 + 1;
        runs.push(run);
    }
    Some(Patch::whole(runs))
}

fn decode_run(bytes: &mut &[u8], next: i64) -> Option<StoredRun> {
    let mut take = || take_long(bytes).filter(|number| *number >= 0);
    let first = next.checked_add(take()?).filter(|first| *first >= 0)?;
    let last = first.checked_add(take()?).filter(|last| *last < i64::MAX)?;
    let packed = take()?;
    let state = RunState::from_code(i8::try_from(packed % 8).ok()?)?;
    let delivery_count = i16::try_from(packed / 8).ok()?;
    Some(StoredRun { first: Offset(first), last: Offset(last), state, delivery_count, time_ms: 0 })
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
            StoredRun {
                first: Offset(first),
                last: Offset(first + more),
                state: STATES[state],
                delivery_count,
                time_ms: 0,
            }
        });
        let (leader_epoch, start) = (LeaderEpoch(2), Offset(start));
        let mut state =
            PartitionState { state_epoch: 7, leader_epoch, sequence: 3, start, ..PartitionState::default() };
        state.runs.apply(&Patch::whole(runs.collect()), start);
        state
    }

    fn whole_value(state: &PartitionState) -> Vec<u8> {
        encode_value(state, &Patch::whole(state.runs.iter().copied().collect()))
    }

    /// Reads the records as a new coordinator does.
    fn load(records: &[Pair]) -> Option<PartitionState> {
        let mut state = None;
        for (key, value) in records {
            match (decode_key(key).unwrap().unwrap().slot, value) {
                (None, value) => state = value.as_ref().map(|value| decode_value(value, None).unwrap()),
                (Some(_), Some(value)) => state = state.map(|before| decode_value(value, Some(&before)).unwrap()),
                (Some(_), None) => {}
            }
        }
        state
    }

    #[test]
    fn a_large_state_takes_small_records_and_survives_compaction() {
        let (partition, mut log) = (TopicPartition::new(TopicId(Uuid::from_u128(1)), 2), Vec::<Pair>::new());
        let mut next = NextState { state: state(0, &[]), changed: vec![ALL_OFFSETS] };
        encode("g", partition, None, Some(&mut next), &mut log);
        for write in 0..400i64 {
            let before = next.state.clone();
            let run = |number: i64| {
                let at = Offset((write * 20 + number) * 7_919 % 3_000);
                StoredRun { first: at, last: at, state: RunState::Available, delivery_count: 1, time_ms: write + 1 }
            };
            next.changed = (0..20).map(|number| run(number).offsets()).collect();
            for run in (0..20).map(run) {
                next.state.runs.apply(&Patch { ranges: vec![run.offsets()], runs: vec![run] }, Offset::ZERO);
            }
            encode("g", partition, Some(&before), Some(&mut next), &mut log);
            let (key, value) = log.pop().unwrap();
            assert!(value.as_ref().unwrap().len() < 4_000);
            log.retain(|(other, _)| *other != key);
            log.push((key, value));
            if write % 9 == 0 {
                assert_eq!(load(&log).as_ref(), Some(&next.state), "after write {write}");
            }
        }
        assert!(next.state.runs.len() == 3_000 && (10..40).contains(&log.len()), "{} records", log.len());
        let mut tombstones = Vec::new();
        encode("g", partition, Some(&next.state), None, &mut tombstones);
        assert!(log.iter().all(|(key, _)| tombstones.contains(&(key.clone(), None))));
    }

    #[test]
    fn the_stored_bytes_stay_as_they_are() {
        let key = encode_key(StateKey {
            group: "a:b",
            partition: TopicPartition::new(TopicId(Uuid::from_u128(1)), 2),
            slot: None,
        });
        assert_eq!(key, [&b"HW"[..], &[0; 15], &[1, 0, 0, 0, 2], b"a:b"].concat());
        let fixed = [0, 0, 0, 7, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 10];
        let (state, runs) = (state(10, &[(0, 0, 0, 2), (1, 300, 1, 0)]), [0, 0, 32, 2, 0xd8, 4, 4]);
        let ranges = [0x0a, 11, 0, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
        let message = [&ranges[..], &[0x12, 9, 20, 0, 32, 0, 2, 0xd8, 4, 4, 0], &[0x1a, 0]].concat();
        assert_eq!(whole_value(&state), [&[0, 1][..], &fixed, &message].concat());
        assert_eq!(decode_value(&[&[0, 0][..], &fixed, &runs].concat(), None), Ok(state), "version 0 is still read");
    }

    proptest! {
        #[test]
        fn records_are_read_as_they_were_written(
            group in ".*",
            place in any::<(u128, i32)>(),
            slot: Option<u32>,
            reset_in_mirror_of_ms: Option<i64>,
            start in 0..1i64 << 62,
            steps in prop::collection::vec((0..1i64 << 40, 0..1i64 << 40, 0..4usize, 0..=i16::MAX), 0..40),
        ) {
            let partition = TopicPartition::new(TopicId(Uuid::from_u128(place.0)), place.1);
            let key = encode_key(StateKey { group: &group, partition, slot });
            prop_assert_eq!(decode_key(&key), Ok(Some(StateKey { group: &group, partition, slot })));
            prop_assert_eq!(offsets::decode_key(&key), Ok(None), "no committed offset has this key");
            let state = PartitionState { reset_in_mirror_of_ms, ..state(start, &steps) };
            prop_assert_eq!(decode_value(&whole_value(&state), None), Ok(state));
        }

        #[test]
        fn any_bytes_give_an_error_or_ordered_runs(version in 0..2u8, start in any::<i64>(), tail in any::<Vec<u8>>()) {
            let _any_outcome = decode_key(&[&b"HW"[..], &tail].concat());
            let fixed = &whole_value(&state(start, &[]))[2..VALUE_FIXED_BYTES];
            if let Ok(read) = decode_value(&[&[0, version][..], fixed, &tail].concat(), None) {
                prop_assert!(read.runs.iter().is_sorted_by(|one, next| one.last < next.first));
                prop_assert!(read.lag(Offset(0), Offset(100)) <= 100);
            }
        }
    }
}
