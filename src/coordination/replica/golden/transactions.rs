//! The actions of transactions. `7/0/3` gives a producer's id, epoch and first sequence.

use super::actions::{after, has, number};
use super::world::{World, error_name};
use crate::error::PartitionError;
use highwater_ids::*;
use highwater_log::partition::transactions::types::TransactionMarker;
use highwater_platform::clock;
use highwater_records::builder::BatchBuilder;
use highwater_records::control::Outcome;
use highwater_records::validate::ValidBatches;

impl World {
    pub(crate) fn transaction(&mut self, broker: i32, producer: &str, words: &[&str]) -> Vec<String> {
        vec![self.try_transaction(broker, producer, words).unwrap_or_else(|error| error_name(&error))]
    }

    fn try_transaction(&mut self, broker: i32, producer: &str, words: &[&str]) -> Result<String, PartitionError> {
        let partition = self.process(broker).partition.clone();
        let numbers: Vec<i64> = producer.split('/').map(number).collect();
        let (producer, producer_epoch) = (ProducerId(numbers[0]), ProducerEpoch(numbers[1] as i16));
        let batch = |value: &str| {
            let mut builder = BatchBuilder::new().producer(producer, producer_epoch, numbers[2] as i32).transactional();
            builder.append(clock::wall_ms(), None, Some(value.as_bytes()), &[]);
            ValidBatches::from_broker(builder.build().unwrap()).unwrap()
        };
        let outcome = match words {
            // The next write uses this guard. Other writes take their own.
            ["takes", "a", "guard"] => {
                let guard = self.guard.insert(partition.transaction_guard(producer, producer_epoch)?);
                return Ok(if guard.is_open { "the transaction is open" } else { "asks the coordinator" }.into());
            }
            ["cannot", "verify", value] => {
                partition.note_unverified(&batch(value));
                return Ok("the producer will send it again".into());
            }
            ["writes", value, "unguarded"] => partition.append(&batch(value), 1)?,
            ["writes", value] => {
                let guard =
                    self.guard.take().map_or_else(|| partition.transaction_guard(producer, producer_epoch), Ok)?;
                partition.append_transactional(&batch(value), 1, LeaderEpoch::NONE, guard)?
            }
            [end @ ("commits" | "aborts"), rest @ ..] => {
                let marker = TransactionMarker {
                    producer,
                    producer_epoch,
                    outcome: if *end == "commits" { Outcome::Commit } else { Outcome::Abort },
                    coordinator_epoch: after(rest, "coordinator").map_or(0, number) as i32,
                    has_new_epoch: has(rest, "raised"),
                    decision: after(rest, "decision").map(number).map(Offset),
                };
                partition.append_marker(&marker, LeaderEpoch::NONE)?
            }
            other => panic!("transaction {other:?}?"),
        };
        let at = outcome.appended.base_offset;
        self.waiting.extend(outcome.wait.map(|wait| (broker, format!("the marker of {producer}"), wait)));
        Ok(if outcome.appended.duplicate { "a duplicate".into() } else { format!("appended at {at}") })
    }
}
