//! Recognizes the requests in which a client chooses replicas itself. The balancer must not undo those at once.

use highwater_ids::TopicId;
use highwater_metadata::intent::{Intent, IntentAnswer};

/// The items of an intent, in their order.
pub(crate) enum PlacedByHand {
    Nothing,
    /// For each topic that is created or grown: whether the client gave its assignments.
    Assignments(Vec<bool>),
    /// The topic of each requested or cancelled move.
    Moves(Vec<TopicId>),
}

impl PlacedByHand {
    pub(crate) fn of(intent: &Intent) -> PlacedByHand {
        match intent {
            Intent::CreateTopics { topics, validate_only: false } => {
                PlacedByHand::Assignments(topics.iter().map(|topic| topic.assignments.is_some()).collect())
            }
            Intent::CreatePartitions { topics, validate_only: false } => {
                PlacedByHand::Assignments(topics.iter().map(|topic| topic.assignments.is_some()).collect())
            }
            Intent::AlterReassignments { wishes, .. } => {
                PlacedByHand::Moves(wishes.iter().map(|wish| wish.partition.topic).collect())
            }
            _ => PlacedByHand::Nothing,
        }
    }

    /// Returns the topics whose placement the controller has accepted. A topic may come several times.
    pub(crate) fn accepted_topics(self, answer: &IntentAnswer) -> Vec<TopicId> {
        match (self, answer) {
            (PlacedByHand::Assignments(given), IntentAnswer::Topics(results)) => {
                let placed = results.iter().zip(given).filter(|(_, is_given)| *is_given);
                placed.filter_map(|(result, _)| Some(result.as_ref().ok()?.id)).collect()
            }
            (PlacedByHand::Moves(topics), IntentAnswer::Results(results)) => {
                topics.into_iter().zip(results).filter(|(_, result)| result.is_ok()).map(|(topic, _)| topic).collect()
            }
            _ => Vec::new(),
        }
    }
}
