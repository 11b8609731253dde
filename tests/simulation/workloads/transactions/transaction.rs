//! Plays one transaction, and notes each step in the history.

use super::shared::Shared;
use super::stragglers;
use crate::clients::transactional::{Refusal, TransactionalId, TransactionalProducer};
use crate::machine::{self, now_ms};
use crate::report;
use crate::run::Phase;
use chaos_checker::history::table::Fate;
use chaos_checker::history::{Place, transactions};
use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

const POLLED_MAX: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Commit,
    Abort,
    /// The producer aborts while its requests are on their way.
    AbortAtOnce,
    /// The producer gives up some requests and aborts. They arrive before, during or after the abort.
    AbortWithStragglers,
    /// The producer stalls for about its timeout, and then commits.
    LateCommit,
    Death,
}

pub struct Transaction<'a> {
    pub(super) shared: &'a Shared,
    pub(super) producer: &'a TransactionalProducer,
    /// The partition that the worker consumes.
    pub(super) input: i32,
    /// The place of the transaction in the history.
    index: usize,
    /// The partitions that the transaction may write to.
    pub(super) partitions: Vec<i32>,
    /// Whether the transaction shares its epoch with late requests of the one before. It then consumes nothing.
    is_beside_strays: bool,
    pub(super) position: i64,
    /// The offset behind the records that the transaction has consumed.
    pub next_position: i64,
}

impl<'a> Transaction<'a> {
    /// Consumes some of the records from `position` on that the `read_committed` reader has got.
    pub fn begin(
        shared: &'a Shared,
        id: &Rc<TransactionalId>,
        producer: &'a TransactionalProducer,
        input: i32,
        position: i64,
    ) -> Self {
        let beside_strays = producer.partitions_beside_strays(0..shared.partitions);
        let is_beside_strays = !beside_strays.is_empty() && !producer.client.chance().one_in(3);
        let partitions = if is_beside_strays { beside_strays } else { Vec::from_iter(0..shared.partitions) };
        let seen = &mut shared.history.borrow_mut().transactions;
        let reads = seen.committed.live.reads.iter();
        let unconsumed = reads.filter(|read| read.place == input as Place && read.offset >= position);
        let mut polls = Vec::from_iter(unconsumed.take(if is_beside_strays { 0 } else { POLLED_MAX }).copied());
        let next_position = polls.last().map_or(position, |last| last.offset + 1);
        // A fenced producer rightly consumes the same records as its successor.
        polls.retain(|_| !producer.has_successor());
        seen.all.push(transactions::Transaction { polls, ..transactions::Transaction::new(input as u16, now_ms()) });
        let index = seen.all.len() - 1;
        if is_beside_strays && producer.begin_beside_strays() {
            shared.exposed.borrow_mut().insert(index, (id.clone(), machine::now()));
        }
        Transaction { shared, producer, input, index, partitions, is_beside_strays, position, next_position }
    }

    pub async fn play(&self) -> Result<Ending, Refusal> {
        if !self.is_beside_strays {
            self.producer.begin().await?;
        }
        let ending = self.write_and_end(self.choose_ending()).await?;
        if self.is_beside_strays {
            report::count("transactions beside late requests", 1);
            self.producer.shut_out_strays().await?;
        }
        Ok(ending)
    }

    async fn write_and_end(&self, ending: Ending) -> Result<Ending, Refusal> {
        let producer = self.producer;
        if ending == Ending::AbortAtOnce {
            let patience = Duration::from_micros(producer.client.chance().between(0, 20_000));
            tokio::time::timeout(patience, self.write(true)).await.unwrap_or(Ok(()))?;
            return producer.abort_at_once().await.map(|()| ending);
        }
        self.write(ending != Ending::AbortWithStragglers || self.one_in(3)).await?;
        if producer.has_proxy() && matches!(ending, Ending::AbortWithStragglers | Ending::Death) {
            let input = (!self.is_beside_strays).then_some(self.input);
            stragglers::leave(producer, &self.partitions, input, |partition| self.new_records(partition, 1)).await?;
        }
        match ending {
            Ending::Abort | Ending::AbortWithStragglers => return self.abort(ending).await.map(|()| ending),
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

    async fn abort(&self, ending: Ending) -> Result<(), Refusal> {
        self.producer.end(false).await?;
        if ending == Ending::AbortWithStragglers {
            // The next transaction may take a new epoch, which would make the stragglers harmless.
            self.producer.client.pause(0, 60).await;
        } else if self.one_in(4) {
            self.producer.reuse_last_sequence(self.noted().sends[0].place.into());
        }
        Ok(())
    }

    pub fn note_error(&self, refusal: &Refusal) {
        self.noted().error = Some(refusal.text.clone());
    }

    fn choose_ending(&self) -> Ending {
        let has_faults = self.shared.run.phase() == Phase::Faults;
        // An open transaction holds up all readers, so longer ones are rarer.
        let rarity = 10 + self.shared.timeout.as_millis() as u64 / 40;
        let mut chance = self.producer.client.chance();
        match chance.between(0, 15) {
            _ if has_faults && chance.one_in(rarity) => Ending::LateCommit,
            _ if has_faults && !self.is_beside_strays && chance.one_in(rarity) => Ending::Death,
            0 | 1 => Ending::Abort,
            2 => Ending::AbortAtOnce,
            3..7 if self.producer.has_proxy() => Ending::AbortWithStragglers,
            _ => Ending::Commit,
        }
    }

    pub(super) fn one_in(&self, count: u64) -> bool {
        self.producer.client.chance().one_in(count)
    }

    pub(super) fn noted(&self) -> RefMut<'_, transactions::Transaction> {
        RefMut::map(self.shared.history.borrow_mut(), |history| &mut history.transactions.all[self.index])
    }
}

/// The producer has a new epoch by now, or has lost its id. So a later coordinator refuses the late EndTxn.
impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        self.shared
            .exposed
            .borrow_mut()
            .retain(|index, (id, since)| *index != self.index || id.was_loaded_since(*since));
    }
}
