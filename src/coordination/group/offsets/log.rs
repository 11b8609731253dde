//! One offsets partition as a coordinator uses it: append records and wait for them, or read them.

use super::loaded::{LoadContext, LoadedOffsets};
use super::reading::{self, Markers};
use super::records::{self, OffsetRecord, Pair};
use crate::error::{GroupError, OffsetRecordError};
use crate::names::Names;
use crate::settings::BATCH_BYTES_MAX;
use futures::future::BoxFuture;
use highwater_ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use highwater_records::validate::ValidBatches;
use highwater_replica::partition::Partition;
use highwater_replica::request::{HighWatermarkWait, TransactionGuard};
use std::sync::Arc;

/// The transaction to which appended records belong.
pub(crate) struct Transaction {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub guard: TransactionGuard,
}

/// Appended records, the first at offset `first`. They are valid once `replicated` resolves without an error.
pub(crate) struct PendingAppend {
    pub first: Offset,
    pub replicated: BoxFuture<'static, Result<(), GroupError>>,
}

pub(crate) trait OffsetsLog: Send + Sync + 'static {
    /// Appends with acks=all if the caller is still the leader in `epoch`. Never waits.
    fn append(
        &self,
        epoch: LeaderEpoch,
        records: &[OffsetRecord],
        transaction: Option<&Transaction>,
        now_ms: i64,
    ) -> Result<PendingAppend, GroupError>;

    /// Like [`OffsetsLog::append`], for records of another kind.
    fn append_encoded(&self, epoch: LeaderEpoch, records: Vec<Pair>, now_ms: i64) -> Result<PendingAppend, GroupError>;

    /// Returns the end of the log.
    fn end(&self) -> Offset;

    fn high_watermark(&self) -> Offset;

    /// Returns the guard for an append in the producer's transaction. The append fails if a marker comes before it.
    fn guard(&self, producer: ProducerId, epoch: ProducerEpoch) -> Result<TransactionGuard, GroupError>;

    /// Waits until the high watermark is above `from`, and returns the markers in the next batches.
    fn markers(self: Arc<Self>, epoch: LeaderEpoch, from: Offset) -> BoxFuture<'static, Result<Markers, GroupError>>;

    /// Reads everything up to the present end of the log, once the high watermark has reached that. Fails with
    /// `NotCoordinator` when the caller no longer leads in `epoch`.
    fn load(
        self: Arc<Self>,
        epoch: LeaderEpoch,
        names: Arc<Names>,
        context: LoadContext,
    ) -> BoxFuture<'static, Result<LoadedOffsets, GroupError>>;
}

impl OffsetsLog for Partition {
    fn append(
        &self,
        epoch: LeaderEpoch,
        records: &[OffsetRecord],
        transaction: Option<&Transaction>,
        now_ms: i64,
    ) -> Result<PendingAppend, GroupError> {
        let producer = transaction.map(|transaction| (transaction.producer, transaction.epoch));
        append_batches(self, epoch, records::encode_batches(records, producer, now_ms, BATCH_BYTES_MAX), transaction)
    }

    fn append_encoded(&self, epoch: LeaderEpoch, records: Vec<Pair>, now_ms: i64) -> Result<PendingAppend, GroupError> {
        append_batches(self, epoch, records::batches_of(records, None, now_ms, BATCH_BYTES_MAX), None)
    }

    fn end(&self) -> Offset {
        self.status().log_end
    }

    fn high_watermark(&self) -> Offset {
        self.status().high_watermark
    }

    fn guard(&self, producer: ProducerId, epoch: ProducerEpoch) -> Result<TransactionGuard, GroupError> {
        Ok(self.transaction_guard(producer, epoch)?)
    }

    fn markers(self: Arc<Self>, epoch: LeaderEpoch, from: Offset) -> BoxFuture<'static, Result<Markers, GroupError>> {
        Box::pin(reading::markers(self, epoch, from))
    }

    fn load(
        self: Arc<Self>,
        epoch: LeaderEpoch,
        names: Arc<Names>,
        context: LoadContext,
    ) -> BoxFuture<'static, Result<LoadedOffsets, GroupError>> {
        Box::pin(reading::load(self, epoch, names, context))
    }
}

fn append_batches(
    partition: &Partition,
    epoch: LeaderEpoch,
    batches: Result<ValidBatches, OffsetRecordError>,
    transaction: Option<&Transaction>,
) -> Result<PendingAppend, GroupError> {
    let batches = batches.map_err(|error| {
        logging::error!(%error, "cannot encode offset records");
        GroupError::NotAvailable
    })?;
    let outcome = match transaction {
        Some(transaction) => partition.append_transactional(&batches, -1, epoch, transaction.guard)?,
        None => partition.append_in(&batches, -1, epoch)?,
    };
    let replicated: BoxFuture<'static, Result<(), GroupError>> = match outcome.wait {
        None => Box::pin(std::future::ready(Ok(()))),
        Some(HighWatermarkWait(wait)) => Box::pin(async move {
            match wait.await {
                Ok(outcome) => outcome.map(drop).map_err(GroupError::from),
                Err(_dropped) => Err(GroupError::NotCoordinator),
            }
        }),
    };
    Ok(PendingAppend { first: outcome.appended.base_offset, replicated })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offsets::committed::Offsets;
    use crate::offsets::records::OffsetKey;
    use crate::offsets::requests::Committed;
    use highwater_config::topic::Durability;
    use highwater_platform::{clock, process};
    use highwater_replica::testing::{Alone, alone};

    /// Group `i % groups` commits partition `i / groups % 100` of one of a hundred topics.
    fn record(names: &Names, number: usize, groups: usize) -> OffsetRecord {
        let place = number / groups;
        let key = OffsetKey {
            group: names.share(&format!("group-{}", number % groups)),
            topic: names.share(&format!("topic-{}", place / 100)),
            partition: i32::try_from(place % 100).expect("small"),
        };
        let offset = i64::try_from(number).expect("small");
        OffsetRecord { key, value: Some(Committed { offset, leader_epoch: 3, commit_ms: 1, ..Committed::default() }) }
    }

    async fn write(alone: &Alone, numbers: std::ops::Range<usize>, groups: usize) {
        let names = Names::default();
        let numbers: Vec<usize> = numbers.collect();
        for some in numbers.chunks(1_000) {
            let records: Vec<_> = some.iter().map(|number| record(&names, *number, groups)).collect();
            let log: &dyn OffsetsLog = &*alone.partition;
            log.append(LeaderEpoch(0), &records, None, 1).expect("appended").replicated.await.expect("replicated");
        }
    }

    #[tokio::test]
    async fn loading_finds_committed_offsets_but_not_deleted_ones() {
        let alone = alone(Durability::PageCache);
        let load =
            |epoch| OffsetsLog::load(alone.partition.clone(), LeaderEpoch(epoch), Arc::default(), Default::default());
        assert_eq!(load(1).await.err(), Some(GroupError::NotCoordinator), "only a leader can tell that a log is empty");
        write(&alone, 0..3_000, 10).await;
        let loaded = load(0).await.expect("loaded").groups;
        assert_eq!(loaded.len(), 10);
        assert!(loaded.values().all(|offsets| offsets.len() == 300));
        assert_eq!(loaded["group-7"].get("topic-2", 99).expect("there").offset, 2_997);
        let log: &dyn OffsetsLog = &*alone.partition;
        alone.partition.delete_records(Offset(2_990)).expect("cut");
        let loaded = load(0).await.expect("loaded").groups;
        assert_eq!(loaded.values().map(Offsets::len).sum::<usize>(), 10);
        assert_eq!(load(1).await.err(), Some(GroupError::NotCoordinator), "this broker does not lead in epoch 1");
        let late = log.append(LeaderEpoch(1), &[record(&Names::default(), 0, 1)], None, 1);
        assert_eq!(late.err(), Some(GroupError::NotCoordinator), "appends in that epoch are refused too");
        assert_eq!(alone.partition.status().log_end, Offset(3_000));
    }

    /// Prints how long a new coordinator takes to load, and how much memory it uses then:
    /// `cargo test --release --lib a_million_offsets -- --ignored --nocapture`.
    #[tokio::test]
    #[ignore = "a measurement; it takes minutes without optimization"]
    async fn a_million_offsets_are_loaded_in_seconds() {
        const MANY: usize = 1_000_000;
        let alone = alone(Durability::PageCache);
        write(&alone, 0..MANY, 100).await;
        let resident = || process::usage().map_or(0, |usage| usage.resident_bytes);
        let (before, started) = (resident(), clock::now());
        let loaded = OffsetsLog::load(alone.partition.clone(), LeaderEpoch(0), Arc::default(), Default::default())
            .await
            .expect("loaded")
            .groups;
        let took = clock::now().duration_since(started);
        assert_eq!(loaded.values().map(Offsets::len).sum::<usize>(), MANY);
        println!(
            "{MANY} offsets of {} groups, {} MiB of log: {took:?}, {} MiB more memory",
            loaded.len(),
            alone.log_bytes() >> 20,
            resident().saturating_sub(before) >> 20,
        );
    }
}
