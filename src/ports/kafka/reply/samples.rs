//! Logs and responses for tests.

use super::postponed::{DroppedRun, RecordSource};
use super::response::Reply;
use crate::memory::Pools;
use bytes::Bytes;
use highwater_ids::{TopicId, TopicPartition};
use highwater_records::builder::BatchBuilder;

/// Returns batches of one record each, from offset 0 on.
pub(crate) fn log(batches: u8, value_bytes: usize) -> Vec<Bytes> {
    let batch = |number: u8| {
        let mut builder = BatchBuilder::new();
        builder.append(
            0,
            None,
            Some(&(0..251).cycle().skip(number.into()).take(value_bytes).collect::<Vec<u8>>()),
            &[],
        );
        let mut bytes = builder.build().unwrap().to_vec();
        bytes[7] = number;
        bytes.into()
    };
    (0..batches).map(batch).collect()
}

pub(crate) fn read(log: &[Bytes], run: DroppedRun) -> Bytes {
    let batches = Bytes::from(log[run.offset.0 as usize..].concat()).slice(..run.bytes);
    assert!(run.matches(&batches));
    batches
}

pub(crate) fn reply_with(batches: &[Bytes], pools: &Pools) -> Reply {
    let (batches, partition) = (Bytes::from(batches.concat()), TopicPartition::new(TopicId(uuid::Uuid::nil()), 0));
    let (segments, lease) = (["head".into(), batches.clone(), "tail".into()], pools.responses.charge(batches.len()));
    Reply::with_records(segments.into(), lease, vec![RecordSource { partition, batches, may_be_cut: false }])
}
