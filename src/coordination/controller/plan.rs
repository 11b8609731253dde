//! The result of planning an intent: the commands to commit, and the place where each item's answer will be found.

use highwater_ids::PartitionEpoch;
use highwater_metadata::command::{Answer, Command, MetadataError};
use highwater_metadata::intent::IntentError;
use highwater_metadata::raft::types::{COMMAND_BYTES_MAX, encoded_size};
use serde::Serialize;

/// Bytes of all parts in one command. The remaining 16 KiB are for the command's other fields.
pub(crate) const PARTS_BYTES_MAX: usize = COMMAND_BYTES_MAX - 16 * 1024;
/// Topics in one command.
pub(crate) const TOPICS_PER_COMMAND_MAX: usize = 512;
/// Partitions in one command, unless a single topic has more.
pub(crate) const PARTITIONS_PER_COMMAND_MAX: usize = 1_000;

/// The commands of an intent, and its items.
///
/// Invariant: every `Proposed` item refers to an existing command and to the item's own position in it.
#[derive(Debug)]
pub struct Plan<T> {
    pub commands: Vec<Command>,
    /// In the order of the request.
    pub items: Vec<Item<T>>,
}

#[derive(Debug)]
pub enum Item<T> {
    /// Needs no commit: the item was refused, or was only to be validated.
    Decided(Result<T, IntentError>),
    /// Answered by position `position` of command `command`. `outcome` is the result to return if that succeeds.
    Proposed { command: usize, position: usize, outcome: T },
}

impl<T> Plan<T> {
    /// Returns one answer for each item, taken from the answers of all commands. `finish` completes the item's outcome
    /// with the new partition epoch, if the command's answer has one.
    pub(crate) fn resolve(
        self,
        answers: &[Answer],
        finish: impl Fn(T, Option<PartitionEpoch>) -> T,
    ) -> Vec<Result<T, IntentError>> {
        self.items
            .into_iter()
            .map(|item| match item {
                Item::Decided(result) => result,
                Item::Proposed { command, position, outcome } => {
                    let epoch = answer_of(answers.get(command), position)?;
                    Ok(finish(outcome, epoch))
                }
            })
            .collect()
    }
}

/// Returns the result at one position of a command's answer.
fn answer_of(answer: Option<&Answer>, position: usize) -> Result<Option<PartitionEpoch>, MetadataError> {
    let missing = || Err(MetadataError::Invalid("the committed command gave no answer for this item".to_string()));
    match answer {
        Some(Answer::Refused(error)) => Err(error.clone()),
        Some(Answer::Done) => Ok(None),
        Some(Answer::Topics(results)) => results.get(position).cloned().map_or_else(missing, |r| r.map(|_| None)),
        Some(Answer::Isr(results)) => results.get(position).cloned().map_or_else(missing, |r| r.map(Some)),
        Some(
            Answer::Elections(results)
            | Answer::Configs(results)
            | Answer::Reassignments(results)
            | Answer::Access(results)
            | Answer::Mirrors(results)
            | Answer::Tiers(results)
            | Answer::Groups(results),
        ) => results.get(position).cloned().map_or_else(missing, |r| r.map(|()| None)),
        Some(Answer::Registered { .. }) | Some(Answer::ProducerIds { .. }) | None => missing(),
    }
}

/// Distributes parts over commands, in order, and begins a new command when a bound is reached.
pub(crate) struct Packer<P> {
    batches: Vec<Vec<P>>,
    count_max: usize,
    weight_max: usize,
    weight: usize,
    bytes: usize,
}

/// The error for a single part that is larger than a command may be.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooLarge {
    pub bytes: usize,
}

impl<P: Serialize> Packer<P> {
    /// Limits a command to `count_max` parts and to a total weight of `weight_max`.
    pub(crate) fn new(count_max: usize, weight_max: usize) -> Self {
        Self { batches: Vec::new(), count_max, weight_max, weight: 0, bytes: 0 }
    }

    /// Adds a part. Returns the number of its command and its position in that command.
    pub(crate) fn add(&mut self, part: P, weight: usize) -> Result<(usize, usize), TooLarge> {
        let bytes = encoded_size(&part).ok().and_then(|size| usize::try_from(size).ok()).unwrap_or(usize::MAX);
        if bytes > PARTS_BYTES_MAX {
            return Err(TooLarge { bytes });
        }
        let full = self.batches.last().is_none_or(|batch| {
            batch.len() >= self.count_max
                || self.weight + weight > self.weight_max
                || self.bytes + bytes > PARTS_BYTES_MAX
        });
        if full {
            self.batches.push(Vec::new());
            self.weight = 0;
            self.bytes = 0;
        }
        self.weight += weight;
        self.bytes += bytes;
        let command = self.batches.len() - 1;
        let batch = &mut self.batches[command];
        batch.push(part);
        Ok((command, batch.len() - 1))
    }

    pub(crate) fn into_commands(self, command: impl Fn(Vec<P>) -> Command) -> Vec<Command> {
        self.batches.into_iter().map(command).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_keeps_every_bound_and_the_order() {
        let mut packer = Packer::<String>::new(3, 10);
        let places: Vec<_> = (0..7).map(|n| packer.add(format!("{n}"), 1).unwrap()).collect();
        assert_eq!(places, vec![(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2), (2, 0)]);
        assert_eq!(packer.add("heavy".into(), 10), Ok((3, 0)), "weight starts a new command");
        assert_eq!(packer.add("x".repeat(PARTS_BYTES_MAX / 2), 0), Ok((3, 1)));
        assert_eq!(packer.add("x".repeat(PARTS_BYTES_MAX * 2 / 3), 0), Ok((4, 0)), "bytes start a new command");
        assert!(packer.add("x".repeat(PARTS_BYTES_MAX + 1), 0).is_err(), "no command could carry it");
    }

    #[test]
    fn each_item_gets_its_own_answer() {
        let plan = Plan {
            commands: Vec::new(),
            items: vec![
                Item::Proposed { command: 1, position: 0, outcome: PartitionEpoch(0) },
                Item::Decided(Err(IntentError::InvalidRequest("no".into()))),
                Item::Proposed { command: 0, position: 1, outcome: PartitionEpoch(0) },
                Item::Proposed { command: 0, position: 7, outcome: PartitionEpoch(0) },
            ],
        };
        let answers = [
            Answer::Isr(vec![Ok(PartitionEpoch(1)), Ok(PartitionEpoch(2))]),
            Answer::Refused(MetadataError::UnknownPartition),
        ];
        let results = plan.resolve(&answers, |_, epoch| epoch.unwrap());
        assert_eq!(results[0], Err(MetadataError::UnknownPartition.into()));
        assert_eq!(results[1], Err(IntentError::InvalidRequest("no".into())));
        assert_eq!(results[2], Ok(PartitionEpoch(2)));
        assert!(results[3].is_err(), "a missing answer is an error, never a success");
    }
}
