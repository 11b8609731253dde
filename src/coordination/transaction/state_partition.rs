//! One loaded partition of `__transaction_state`, in one leader epoch. It performs the steps that `machine` decides.
//!
//! A decision builds on the newest appended record, even if that is not committed yet. So several records of one
//! transaction can share a flush. This is safe, because a log loses records only from its end, and no answer or marker
//! leaves before the record that it rests on is committed.

use super::error::TransactionError;
use super::machine::{self, Decision, Given, Step, Transaction};
use super::records;
use super::settings::{BACKOFF, COMMIT_WAIT, EXPIRED_AT_ONCE, REUSED_ACTIVE_MS};
use super::table::{Entry, ID_BYTES, Table, heap_bytes};
use super::types::{ConnectionNumber, End, PartitionName, Producer, State};
use futures::future::BoxFuture;
use highwater_budget::Shortage;
use highwater_ids::{Offset, ProducerId};
use highwater_metadata::coordinator_memory::{Claim, has_few_alike};
use highwater_records::validate::ValidBatches;
use highwater_telemetry::limits;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// The clock, the log, the memory and the network. Golden scripts have their own.
pub(crate) trait Environment: Send + Sync + 'static {
    /// Returns the time of the wall clock, which records store.
    fn now_ms(&self) -> i64;
    /// Returns the time of a clock that never jumps, which measures timeouts.
    fn monotonic_ms(&self) -> i64;
    /// Appends without waiting, and returns the first record's offset. After an error nothing was appended.
    fn append(&self, batch: &ValidBatches) -> Result<Offset, TransactionError>;
    /// Notes that the table's heap has changed its size.
    fn charge(&self, before: usize, after: usize);

    /// Tells whether the node has memory for `bytes` more.
    fn has_room(&self, bytes: usize, claim: Claim) -> bool;

    /// Counts and logs that a request is refused for lack of memory.
    fn refuse(&self) -> Shortage;

    fn unused_producer_id(&self) -> BoxFuture<'_, Option<ProducerId>>;
    /// Tells whether the id was handed out before the last recovery from a lost majority.
    fn is_from_before_recovery(&self, producer: ProducerId) -> bool;
    /// Resolves once every partition has its marker. `decision` is the offset of the transaction's record.
    fn write_markers(&self, transaction: Transaction, decision: Offset) -> BoxFuture<'_, ()>;
}

#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// A new id needs a table below this size. Known ids may add partitions up to twice the size.
    pub table_bytes: usize,
    /// The most bytes that the partitions of one transaction take in its record.
    pub partitions_bytes: usize,
    /// An id that was used within this time is never forgotten because the node is short of memory.
    pub active_ms: i64,
}

pub(crate) struct StatePartition {
    environment: Arc<dyn Environment>,
    table: Mutex<Table>,
    bounds: Bounds,
    high_watermark: watch::Sender<Offset>,
    /// True once this broker no longer leads in this epoch.
    is_retired: watch::Sender<bool>,
    /// Notified whenever a transaction completes.
    completions: Notify,
}

impl StatePartition {
    /// Takes over a loaded table, and completes the transactions that the former coordinator had decided.
    pub(crate) fn start(environment: Arc<dyn Environment>, mut table: Table, bounds: Bounds) -> Arc<StatePartition> {
        table.date_loaded(environment.now_ms(), environment.monotonic_ms());
        environment.charge(0, table.heap_bytes);
        let partition = Arc::new(StatePartition {
            environment,
            high_watermark: watch::Sender::new(table.end),
            table: Mutex::new(table),
            bounds,
            is_retired: watch::Sender::new(false),
            completions: Notify::new(),
        });
        for (id, entry) in partition.table.lock().unfinished() {
            partition.complete_if_decided(id, &entry.transaction, entry.offset);
        }
        partition
    }

    pub(crate) fn set_high_watermark(&self, offset: Offset) {
        self.high_watermark.send_replace(offset);
    }

    /// Fails all waiting requests, and stops sending markers.
    pub(crate) fn retire(&self) {
        self.is_retired.send_replace(true);
    }

    pub(crate) async fn init(
        self: &Arc<Self>,
        id: &str,
        caller: Option<Producer>,
        timeout_ms: i32,
        wait: Duration,
    ) -> Result<Producer, TransactionError> {
        let decide = |table: &mut Table, given| {
            if table.get(id).is_none() {
                self.make_room(table, id, self.bounds.table_bytes)?;
                self.admit(table, id, ID_BYTES + id.len(), Claim::New)?;
            }
            machine::init(table.get(id).map(|entry| &entry.transaction), caller, timeout_ms, given)
        };
        self.perform(id, wait, decide).await
    }

    /// Adds partitions. `connection` is 0 if a leader asks for the producer.
    pub(crate) async fn add(
        self: &Arc<Self>,
        id: &str,
        producer: Producer,
        partitions: &[PartitionName],
        connection: ConnectionNumber,
        wait: Duration,
    ) -> Result<(), TransactionError> {
        let decide = |table: &mut Table, given: Given| {
            let entry = known(table, id)?;
            let present = &entry.transaction;
            let step = present.add(producer, partitions, given.now_ms)?;
            if let Step::Write(next) = &step {
                let claim = match present.state {
                    // The first transactions of a flood of ids must not stop the applications that run already.
                    State::Empty | State::Ongoing if !entry.is_reused() => Claim::NewName,
                    State::Ongoing => Claim::Growth,
                    _ => Claim::Addition,
                };
                let bytes = heap_bytes(id, next).saturating_sub(heap_bytes(id, present));
                self.check_size(id, next)?;
                self.make_room(table, id, self.bounds.table_bytes.saturating_mul(2))?;
                self.admit(table, id, bytes, claim)?;
            }
            table.note_connection(id, connection);
            Ok(step)
        };
        self.perform(id, wait, decide).await.map(drop)
    }

    pub(crate) async fn end(
        self: &Arc<Self>,
        id: &str,
        end: End,
        wait: Duration,
    ) -> Result<Producer, TransactionError> {
        let decide = |table: &mut Table, given| {
            let entry = known(table, id)?;
            match entry.transaction.end(end, given)? {
                // An older client has one epoch for many transactions. Only the connection shows that its request
                // was meant for an earlier one (KAFKA-17754). A new coordinator knows no connection, and takes any:
                // KafkaJS would not send the request again.
                Step::Write(_) if !end.raises_epoch && end.connection < entry.connection => {
                    Err(TransactionError::OldConnection)
                }
                step => Ok(step),
            }
        };
        self.perform(id, wait, decide).await
    }

    /// Tells for each partition whether it is part of the producer's open transaction.
    pub(crate) async fn verify(
        &self,
        id: &str,
        producer: Producer,
        partitions: &[PartitionName],
    ) -> Vec<Result<(), TransactionError>> {
        let (results, end) = self.inspect(|table| {
            let results = partitions.iter().map(|name| known(table, id)?.transaction.verify(producer, name));
            (results.collect(), table.end_of(id))
        });
        self.committed(end).await.map_or_else(|error| vec![Err(error); partitions.len()], |()| results)
    }

    /// Reads the table, with records that may not be committed yet.
    pub(crate) fn inspect<T>(&self, read: impl FnOnce(&Table) -> T) -> T {
        read(&self.table.lock())
    }

    /// Waits until the records below `end` are committed.
    pub(crate) async fn committed(&self, end: Offset) -> Result<(), TransactionError> {
        self.while_leading(timeout(COMMIT_WAIT, self.reached(end))).await?.map_err(|_| TransactionError::NotAvailable)
    }

    /// Aborts the transactions that have been open for too long, and counts them. After a failed write, the next call
    /// tries again.
    pub(crate) fn abort_timed_out(self: &Arc<Self>) -> u64 {
        let (mut table, now_ms) = (self.table.lock(), self.environment.now_ms());
        limits::TRANSACTIONAL_IDS.note_usage(table.bytes, self.bounds.table_bytes);
        let monotonic_ms = self.environment.monotonic_ms();
        let due = table.unfinished().filter_map(|(id, entry)| {
            let timed_out = || entry.transaction.timed_out(monotonic_ms.saturating_sub(entry.opened_ms), now_ms);
            Some((id.clone(), self.retired(entry, now_ms).or_else(timed_out)?))
        });
        let due: Vec<_> = due.collect();
        let mut count = 0;
        for (id, aborted) in due {
            let timeout_ms = aborted.timeout_ms;
            if self.write(&mut table, &id, aborted).is_err() {
                break;
            }
            logging::info!(
                transactional_id = &*id,
                timeout_ms,
                "aborting a transaction that timed out, or whose records may be lost"
            );
            count += 1;
        }
        count
    }

    /// Forgets the ids that have been idle for `expiration_ms`.
    pub(crate) async fn expire(&self, expiration_ms: i64) -> Result<(), TransactionError> {
        let now_ms = self.environment.now_ms();
        let is_expired = |entry: &Entry| entry.transaction.is_expired(now_ms, expiration_ms);
        let ids: Vec<Arc<str>> = self
            .inspect(|table| table.all().filter(|(_, entry)| is_expired(entry)).map(|(id, _)| id.clone()).collect());
        for ids in ids.chunks(EXPIRED_AT_ONCE) {
            let end = {
                let mut table = self.table.lock();
                // A producer may have come back since the search.
                let idle = ids.iter().filter(|id| table.get(id).is_some_and(is_expired));
                let tombstones: Vec<_> = idle.map(|id| (&**id, None)).collect();
                if tombstones.is_empty() {
                    continue;
                }
                let first = self.append(&tombstones)?;
                (0..).zip(tombstones).for_each(|(place, (id, _))| self.apply(&mut table, first + place, id, None));
                table.end
            };
            self.committed(end).await?;
        }
        Ok(())
    }

    /// Lets the ids that were idle longest expire until the table is below `bytes_max`. Flink takes a new id for each
    /// checkpoint, so idle ids must not keep new ones out.
    fn make_room(&self, table: &mut Table, wanted: &str, bytes_max: usize) -> Result<(), TransactionError> {
        // After a load the table may be far above a lowered bound. Each request then does a part of the work.
        for _ in 0..EXPIRED_AT_ONCE {
            if table.bytes < bytes_max {
                break;
            }
            let Some((id, entry)) = table.finished().find(|(id, _)| ***id != *wanted) else {
                limits::TRANSACTIONAL_IDS.note_refusal(format_args!(
                    "the transactional id {wanted:?} waits, because open transactions fill its coordinator"
                ));
                return Err(TransactionError::TableFull);
            };
            let (id, idle_ms) = (id.clone(), self.environment.now_ms().saturating_sub(entry.transaction.update_ms));
            self.apply(table, self.append(&[(&id, None)])?, &id, None);
            limits::TRANSACTIONAL_IDS.note_refusal(format_args!(
                "the transactional id {id:?} expires after {idle_ms} ms without use, because its coordinator is full"
            ));
        }
        Ok(())
    }

    /// Checks that the node has memory for `bytes` more. Ids that are no longer active expire to make room.
    ///
    /// Under a shortage, new ids are refused first, then first transactions, then further transactions, and last
    /// further partitions. A commit or an abort is never refused.
    fn admit(&self, table: &mut Table, wanted: &str, bytes: usize, claim: Claim) -> Result<(), TransactionError> {
        for _ in 0..EXPIRED_AT_ONCE {
            if self.environment.has_room(bytes, claim) {
                return Ok(());
            }
            let now_ms = self.environment.now_ms();
            let is_idle = |entry: &Entry, ms| entry.transaction.is_expired(now_ms, ms);
            let inactive = table
                .finished()
                .take_while(|(_, entry)| is_idle(entry, self.bounds.active_ms))
                .find(|(id, entry)| ***id != *wanted && (!entry.is_reused() || is_idle(entry, REUSED_ACTIVE_MS)));
            let Some(id) = inactive.map(|(id, _)| id.clone()) else { break };
            self.apply(table, self.append(&[(&id, None)])?, &id, None);
            limits::TRANSACTIONAL_IDS.note_refusal(format_args!(
                "the idle transactional id {id:?} expires early, because the node's memory for such ids is used up"
            ));
        }
        let has_precedence = match claim {
            Claim::New => {
                self.environment.has_room(bytes, Claim::NewName)
                    && has_few_alike(wanted, table.all().map(|(id, _)| &**id))
            }
            // Transactions that are half built would otherwise wait for each other until they time out.
            Claim::NewName | Claim::Growth => {
                // A first transaction also waits for completing ones, or a flood of them would pass one by one.
                let rivals = table
                    .unfinished()
                    .filter(|(_, it)| claim == Claim::NewName || it.transaction.state == State::Ongoing);
                rivals.min_by_key(|(_, entry)| entry.opened_ms).is_some_and(|(oldest, _)| **oldest == *wanted)
            }
            _ => false,
        };
        if has_precedence { Ok(()) } else { Err(self.environment.refuse().into()) }
    }

    fn apply(&self, table: &mut Table, offset: Offset, id: &str, transaction: Option<Transaction>) {
        let before = table.heap_bytes;
        table.apply(offset, id, transaction);
        self.environment.charge(before, table.heap_bytes);
    }

    fn check_size(&self, id: &str, transaction: &Transaction) -> Result<(), TransactionError> {
        let bytes = transaction.partitions_bytes();
        if bytes > self.bounds.partitions_bytes {
            let count = transaction.partitions.len();
            limits::TRANSACTION_PARTITIONS
                .note_refusal(format_args!("the transaction of {id:?} may not have {count} partitions"));
            return Err(TransactionError::TooLarge);
        }
        limits::TRANSACTION_PARTITIONS.note_usage(bytes, self.bounds.partitions_bytes);
        Ok(())
    }

    /// Decides and performs steps until the request has its answer. It waits at most `wait` for a transaction to
    /// complete. The future may be dropped at any point.
    async fn perform(
        self: &Arc<Self>,
        id: &str,
        wait: Duration,
        decide: impl Fn(&mut Table, Given) -> Decision,
    ) -> Result<Producer, TransactionError> {
        let deadline = Instant::now() + wait;
        let mut unused_id = None;
        let (answer, end) = loop {
            let completion = self.completions.notified();
            let needs_id = {
                let mut table = self.table.lock();
                let now_ms = self.environment.now_ms();
                let decision = decide(&mut table, Given { now_ms, unused_id });
                // A repeated commit must still learn that it has succeeded. An older client has one epoch for many
                // transactions, so after a loss its request may be about a transaction that the log no longer has.
                let is_repeat = |entry: &&Entry| {
                    entry.transaction.state != State::Ongoing
                        && (entry.transaction.is_epoch_raised || !entry.may_be_outdated)
                        && matches!(decision, Ok(Step::Answer(_)))
                };
                let retired =
                    table.get(id).filter(|entry| !is_repeat(entry)).and_then(|entry| self.retired(entry, now_ms));
                match retired.map_or(decision, |retired| Ok(Step::WriteFirst(retired))) {
                    Err(error) => break (Err(error), table.end_of(id)),
                    Ok(Step::Answer(producer)) => break (Ok(producer), table.end_of(id)),
                    Ok(Step::Write(next)) => {
                        let owner = next.owner();
                        self.write(&mut table, id, next)?;
                        break (Ok(owner), table.end);
                    }
                    Ok(Step::WriteFirst(next)) => {
                        self.write(&mut table, id, next)?;
                        continue;
                    }
                    Ok(Step::AwaitCompletion) => false,
                    Ok(Step::NeedProducerId) => true,
                }
            };
            if needs_id {
                unused_id = Some(self.environment.unused_producer_id().await.ok_or(TransactionError::Loading)?);
            } else {
                self.while_leading(timeout_at(deadline, completion))
                    .await?
                    .map_err(|_| TransactionError::Concurrent)?;
            }
        };
        self.committed(end).await?;
        answer
    }

    /// Returns the record that must come before any other, if the entry's producer id is from before a loss.
    fn retired(&self, entry: &Entry, now_ms: i64) -> Option<Transaction> {
        let is_inherited =
            entry.may_be_outdated || self.environment.is_from_before_recovery(entry.transaction.producer.id);
        is_inherited.then(|| entry.transaction.retired(now_ms)).flatten()
    }

    fn write(self: &Arc<Self>, table: &mut Table, id: &str, next: Transaction) -> Result<(), TransactionError> {
        let offset = self.append(&[(id, Some(&next))])?;
        self.complete_if_decided(id, &next, offset);
        let was_open = table.get(id).is_some_and(|entry| entry.transaction.state == State::Ongoing);
        let opens = next.state == State::Ongoing && !was_open;
        self.apply(table, offset, id, Some(next));
        if opens {
            table.note_opened(id, self.environment.monotonic_ms());
        }
        Ok(())
    }

    fn append(&self, records: &[(&str, Option<&Transaction>)]) -> Result<Offset, TransactionError> {
        let batch = records::encode(records, self.environment.now_ms()).map_err(|error| {
            logging::error!(%error, "cannot encode the state of a transaction");
            TransactionError::NotAvailable
        })?;
        self.environment.append(&batch)
    }

    /// Starts the one task that completes a decided transaction. Nothing else writes for this id until that is done.
    fn complete_if_decided(self: &Arc<Self>, id: &str, transaction: &Transaction, decision: Offset) {
        if transaction.state.is_completing() {
            let (partition, id, transaction) = (self.clone(), id.to_string(), transaction.clone());
            tokio::spawn(async move { partition.while_leading(partition.complete(&id, transaction, decision)).await });
        }
    }

    async fn complete(self: &Arc<Self>, id: &str, transaction: Transaction, decision: Offset) {
        self.reached(decision + 1).await;
        self.environment.write_markers(transaction.clone(), decision).await;
        for attempt in 0.. {
            let completed = transaction.completed(self.environment.now_ms());
            if self.write(&mut self.table.lock(), id, completed).is_ok() {
                break;
            }
            tokio::time::sleep(BACKOFF.pause(attempt)).await;
        }
        self.completions.notify_waiters();
    }

    async fn reached(&self, end: Offset) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.high_watermark.subscribe().wait_for(|offset| *offset >= end).await;
    }

    async fn while_leading<T>(&self, work: impl Future<Output = T>) -> Result<T, TransactionError> {
        let mut is_retired = self.is_retired.subscribe();
        tokio::select! {
            biased;
            _ = is_retired.wait_for(|is_retired| *is_retired) => Err(TransactionError::NotCoordinator),
            outcome = work => Ok(outcome),
        }
    }
}

impl Drop for StatePartition {
    fn drop(&mut self) {
        self.environment.charge(self.table.get_mut().heap_bytes, 0);
    }
}

fn known<'a>(table: &'a Table, id: &str) -> Result<&'a Entry, TransactionError> {
    table.get(id).ok_or(TransactionError::UnknownProducer)
}
