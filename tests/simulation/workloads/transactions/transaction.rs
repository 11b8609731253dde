//! Plays one transaction, and notes each step in the history.

use super::shared::{Shared, group_of};
use crate::clients::transactional::{Refusal, TransactionalProducer};
use crate::machine::{self, now_ms};
use crate::run::Phase;
use chaos_checker::history::table::Fate;
use chaos_checker::history::{Outcome, Place, Send, Value, transactions};
use futures::future::try_join_all;
use std::cell::RefMut;
use std::time::Duration;

const POLLED_MAX: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Commit,
    Abort,
    /// The producer aborts while its requests are on their way.
    AbortAtOnce,
    /// The producer stalls for about its timeout, and then commits.
    LateCommit,
    Death,
}

pub struct Transaction<'a> {
    shared: &'a Shared,
    producer: &'a TransactionalProducer,
    /// The partition that the worker consumes.
    input: i32,
    /// The place of the transaction in the history.
    index: usize,
    position: i64,
    /// The offset behind the records that the transaction has consumed.
    pub next_position: i64,
}

impl<'a> Transaction<'a> {
    /// Consumes some of the records from `position` on that the `read_committed` reader has got.
    pub fn begin(shared: &'a Shared, producer: &'a TransactionalProducer, input: i32, position: i64) -> Self {
        let seen = &mut shared.history.borrow_mut().transactions;
        let reads = seen.committed.live.reads.iter();
        let unconsumed = reads.filter(|read| read.place == input as Place && read.offset >= position);
        let mut polls = Vec::from_iter(unconsumed.take(POLLED_MAX).copied());
        let next_position = polls.last().map_or(position, |last| last.offset + 1);
        // A fenced producer rightly consumes the same records as its successor.
        polls.retain(|_| !producer.has_successor());
        seen.all.push(transactions::Transaction { polls, ..transactions::Transaction::new(input as u16, now_ms()) });
        Transaction { shared, producer, input, index: seen.all.len() - 1, position, next_position }
    }

    pub async fn play(&self) -> Result<Ending, Refusal> {
        let (producer, ending) = (self.producer, self.choose_ending());
        producer.begin().await?;
        if ending == Ending::AbortAtOnce {
            let patience = Duration::from_micros(producer.client.chance().between(0, 20_000));
            tokio::time::timeout(patience, self.write()).await.unwrap_or(Ok(()))?;
            return producer.abort_at_once().await.map(|()| ending);
        }
        self.write().await?;
        match ending {
            Ending::Abort => return producer.end(false).await.map(|()| ending),
            Ending::Death => return Ok(ending),
            Ending::LateCommit => {
                let percent = producer.client.chance().between(70, 130) as u32;
                machine::sleep(self.shared.timeout * percent / 100).await;
            }
            Ending::Commit | Ending::AbortAtOnce => {}
        }
        self.noted().commit_asked_ms = Some(now_ms());
        self.noted().fate = Fate::Unknown;
        let outcome = producer.end(true).await;
        self.noted().fate = match &outcome {
            Ok(()) => Fate::Committed,
            Err(refusal) if refusal.is_after_retry => Fate::Unknown,
            Err(_) => Fate::Aborted,
        };
        outcome.map(|()| ending)
    }

    pub fn note_error(&self, refusal: &Refusal) {
        self.noted().error = Some(refusal.text.clone());
    }

    fn choose_ending(&self) -> Ending {
        let has_faults = self.shared.run.phase() == Phase::Faults;
        // An open transaction holds up all readers, so longer ones are rarer.
        let rarity = 10 + self.shared.timeout.as_millis() as u64 / 40;
        let mut chance = self.producer.client.chance();
        match chance.between(0, 12) {
            _ if has_faults && chance.one_in(rarity) => Ending::LateCommit,
            _ if has_faults && chance.one_in(rarity) => Ending::Death,
            0 | 1 => Ending::Abort,
            2 => Ending::AbortAtOnce,
            _ => Ending::Commit,
        }
    }

    /// Writes to some partitions in one or two rounds, and sends the offset before or after them.
    async fn write(&self) -> Result<(), Refusal> {
        let client = &self.producer.client;
        let (rounds, is_offset_first) = (1 + usize::from(self.one_in(3)), self.one_in(4));
        if is_offset_first {
            self.send_offset().await?;
        }
        for _ in 0..rounds {
            let count = client.chance().between(1, 4) as usize;
            let partitions = client.chance().some(&Vec::from_iter(0..self.shared.partitions), count);
            self.producer.add(partitions.iter().copied()).await?;
            try_join_all(partitions.into_iter().map(|partition| self.send(partition))).await?;
            if self.one_in(2) {
                client.pause(0, 200).await;
            }
        }
        if is_offset_first { Ok(()) } else { self.send_offset().await }
    }

    async fn send(&self, partition: i32) -> Result<(), Refusal> {
        let (in_flight, per_batch) = (if self.one_in(4) { 3 } else { 1 }, if self.one_in(4) { 2 } else { 1 });
        let first = self.noted().sends.len();
        let new_record = |_| {
            let sent = &self.shared.values_sent;
            let (value, place) = (Value::new(self.input as u16, sent.replace(sent.get() + 1)), partition as Place);
            self.noted().sends.push(Send { value, place, sent_ms: now_ms(), done_ms: 0, outcome: Outcome::Unknown });
            (None, Some(value.payload()))
        };
        let batches = Vec::from_iter((0..in_flight).map(|_| Vec::from_iter((0..per_batch).map(new_record))));
        let on_ack = |batch: usize, base: i64| {
            for (send, offset) in self.noted().sends[first + batch * per_batch..][..per_batch].iter_mut().zip(base..) {
                (send.outcome, send.done_ms) = (Outcome::Acked(if base < 0 { base } else { offset }), now_ms());
            }
        };
        self.producer.send(partition, &batches, on_ack).await
    }

    async fn send_offset(&self) -> Result<(), Refusal> {
        if self.next_position == self.position {
            return Ok(());
        }
        self.producer.send_offset(&group_of(self.input), self.input, self.next_position).await
    }

    fn one_in(&self, count: u64) -> bool {
        self.producer.client.chance().one_in(count)
    }

    fn noted(&self) -> RefMut<'_, transactions::Transaction> {
        RefMut::map(self.shared.history.borrow_mut(), |history| &mut history.transactions.all[self.index])
    }
}
