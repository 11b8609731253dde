//! Splits large intents into parts that fit into one message between nodes, and joins the answers.
//!
//! The controller answers each item separately, and commits a large intent in several commands anyway. So an intent in
//! parts means the same as a whole one.

use highwater_controller::topics::PARTITIONS_PER_REQUEST_MAX;
use highwater_metadata::intent::{Intent, IntentAnswer, TopicIntent};
use highwater_metadata::raft::types::encoded_size;
use serde::Serialize;

/// Bytes in one part, well below the 4 MiB of a message. A single larger item gets a part of its own.
const PART_BYTES_MAX: u64 = 1 << 20;
/// Items in one part. A refusal takes some hundred bytes of the answer.
const PART_ITEMS_MAX: usize = 5_000;

/// Returns the parts, in order; most intents have one. An intent that asks for more partitions than allowed stays
/// whole, so that the controller can refuse it by its total.
pub(crate) fn parts(intent: Intent) -> Vec<Intent> {
    if asked_partitions(&intent) > PARTITIONS_PER_REQUEST_MAX {
        return vec![intent];
    }
    match intent {
        Intent::CreateTopics { topics, validate_only } => {
            in_parts(topics, |topics| Intent::CreateTopics { topics, validate_only })
        }
        Intent::DeleteTopics { topics } => in_parts(topics, |topics| Intent::DeleteTopics { topics }),
        Intent::CreatePartitions { topics, validate_only } => {
            in_parts(topics, |topics| Intent::CreatePartitions { topics, validate_only })
        }
        Intent::AlterIsr { broker, epoch, proposals } => {
            in_parts(proposals, |proposals| Intent::AlterIsr { broker, epoch, proposals })
        }
        Intent::SetConfigs { changes, validate_only } => {
            in_parts(changes, |changes| Intent::SetConfigs { changes, validate_only })
        }
        Intent::ChangeAccess(changes) => in_parts(changes, Intent::ChangeAccess),
        Intent::ChangeMirrors(changes) => in_parts(changes, Intent::ChangeMirrors),
        Intent::CreateMirrorTopics { link, topics } => {
            in_parts(topics, |topics| Intent::CreateMirrorTopics { link: link.clone(), topics })
        }
        Intent::GrowMirrorTopics { topics } => in_parts(topics, |topics| Intent::GrowMirrorTopics { topics }),
        Intent::ChangeGroups(changes) => in_parts(changes, Intent::ChangeGroups),
        Intent::CommitTier { broker, changes } => in_parts(changes, |changes| Intent::CommitTier { broker, changes }),
        Intent::ElectPreferred { partitions } => {
            in_parts(partitions, |partitions| Intent::ElectPreferred { partitions })
        }
        Intent::ElectUnclean { partitions } => in_parts(partitions, |partitions| Intent::ElectUnclean { partitions }),
        Intent::AlterReassignments { wishes, keep_replication_factor } => {
            in_parts(wishes, |wishes| Intent::AlterReassignments { wishes, keep_replication_factor })
        }
        Intent::ReportLoss { broker, epoch, reports } => {
            in_parts(reports, |reports| Intent::ReportLoss { broker, epoch, reports })
        }
        Intent::ReportDamage { broker, epoch, reports } => {
            in_parts(reports, |reports| Intent::ReportDamage { broker, epoch, reports })
        }
        whole @ (Intent::AllocateProducerIds { .. }
        | Intent::BeginShutdown { .. }
        | Intent::FenceSelf { .. }
        | Intent::SetDraining { .. }
        | Intent::MoveAway { .. }
        | Intent::UnregisterBroker { .. }
        | Intent::DescribeQuorum
        | Intent::EndHold(_)
        | Intent::Barrier
        | Intent::EnableGroups(_)
        | Intent::Upgrade(_)
        | Intent::Balance(_)
        | Intent::ReportDisks(_)
        | Intent::ChangeBucket(_)
        | Intent::ChangeByLeaders(_)
        | Intent::ChangeSchemas(_)
        | Intent::ChangeHistory(_)
        | Intent::ChangeSet(_)
        | Intent::ChangeVoters(_)) => vec![whole],
    }
}

fn asked_partitions(intent: &Intent) -> usize {
    let counted = |count: i32| usize::try_from(count).unwrap_or(1);
    match intent {
        Intent::CreateTopics { topics, .. } => {
            let count = |topic: &TopicIntent| topic.assignments.as_ref().map_or(counted(topic.partitions), Vec::len);
            topics.iter().map(count).fold(0, usize::saturating_add)
        }
        Intent::CreatePartitions { topics, .. } => {
            topics.iter().map(|topic| counted(topic.count)).fold(0, usize::saturating_add)
        }
        _ => 0,
    }
}

fn in_parts<T: Serialize>(items: Vec<T>, intent: impl Fn(Vec<T>) -> Intent) -> Vec<Intent> {
    let mut parts = vec![Vec::new()];
    let mut bytes = 0;
    for item in items {
        // An item that cannot be measured cannot be sent either, and sending reports the error.
        let size = encoded_size(&item).unwrap_or(PART_BYTES_MAX);
        let part = parts.last().expect("there is a first part");
        if !part.is_empty() && (part.len() == PART_ITEMS_MAX || bytes + size > PART_BYTES_MAX) {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        parts.last_mut().expect("there is a first part").push(item);
    }
    parts.into_iter().map(intent).collect()
}

/// Adds the answer to the next part to the joined answers so far.
pub(crate) fn join(so_far: Option<IntentAnswer>, next: IntentAnswer) -> IntentAnswer {
    match (so_far, next) {
        (Some(IntentAnswer::Topics(mut all)), IntentAnswer::Topics(more)) => {
            all.extend(more);
            IntentAnswer::Topics(all)
        }
        (Some(IntentAnswer::Isr(mut all)), IntentAnswer::Isr(more)) => {
            all.extend(more);
            IntentAnswer::Isr(all)
        }
        (Some(IntentAnswer::Results(mut all)), IntentAnswer::Results(more)) => {
            all.extend(more);
            IntentAnswer::Results(all)
        }
        (_, next) => next,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::intent::IntentError;
    use highwater_metadata::raft::types::encode_message;
    use std::collections::BTreeMap;

    fn topic(number: usize, config_bytes: usize) -> TopicIntent {
        TopicIntent {
            name: format!("topic-{number}"),
            partitions: 1,
            replication_factor: 1,
            assignments: None,
            configs: BTreeMap::from([("x".to_string(), "y".repeat(config_bytes))]),
        }
    }

    #[test]
    fn thirty_thousand_topics_go_in_parts_that_keep_their_order() {
        let topics: Vec<_> = (0..30_000).map(|number| topic(number, 200)).collect();
        let whole = Intent::CreateTopics { topics: topics.clone(), validate_only: false };
        assert!(encode_message(&whole).is_err(), "more than one message carries");
        let mut asked = Vec::new();
        for part in parts(whole) {
            assert!(encode_message(&part).unwrap().len() < 2 << 20);
            let Intent::CreateTopics { topics, validate_only: false } = part else { panic!("another intent") };
            assert!(topics.len() <= PART_ITEMS_MAX);
            asked.extend(topics);
        }
        assert_eq!(asked, topics);
    }

    #[test]
    fn a_small_intent_is_one_part_and_a_large_item_is_alone() {
        let create = |topics| Intent::CreateTopics { topics, validate_only: true };
        assert_eq!(parts(create(vec![topic(1, 1), topic(2, 1)])).len(), 1);
        assert_eq!(parts(create(Vec::new())), [create(Vec::new())], "an empty one is answered as well");
        assert_eq!(parts(create(vec![topic(1, 1), topic(2, 3 << 20), topic(3, 1)])).len(), 3);
        assert_eq!(parts(Intent::DescribeQuorum), [Intent::DescribeQuorum]);
    }

    #[test]
    fn more_partitions_than_a_request_may_have_stay_together() {
        let many = |partitions| (0..6_000).map(|number| TopicIntent { partitions, ..topic(number, 1) }).collect();
        let parts_of =
            |partitions| parts(Intent::CreateTopics { topics: many(partitions), validate_only: false }).len();
        assert_eq!((parts_of(8), parts_of(9)), (2, 1));
    }

    #[test]
    fn answers_are_joined_in_order() {
        let refused = || Err(IntentError::ElectionNotNeeded);
        let first = join(None, IntentAnswer::Results(vec![Ok(()), refused()]));
        let both = join(Some(first), IntentAnswer::Results(vec![Ok(())]));
        assert_eq!(both, IntentAnswer::Results(vec![Ok(()), refused(), Ok(())]));
    }
}
