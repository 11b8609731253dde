//! The task that sends ISR proposals to the controller, those of many partitions in one intent.

use super::context::ReplicaContext;
use super::leader::isr::ProposalOutcome;
use super::partition::Proposed;
use highwater_ids::*;
use highwater_metadata::command::MetadataError;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError};
use highwater_platform::clock;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Keeps a command well below the 256 KiB that one Raft entry may have.
const PROPOSALS_MAX: usize = 1_000;
/// After this time the outcome is unknown, and the partition asks again at its next tick.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn send_proposals(
    node: Arc<ReplicaContext>,
    controller: Arc<dyn ControllerChannel>,
    mut waiting: mpsc::UnboundedReceiver<Proposed>,
) {
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, PROPOSALS_MAX).await > 0 {
        let proposals = batch.iter().map(|p| p.proposal.clone()).collect();
        let intent = Intent::AlterIsr { broker: node.broker, epoch: node.epoch(), proposals };
        let outcomes = match controller.submit(intent, ANSWER_TIMEOUT).await {
            Ok(IntentAnswer::Isr(results)) if results.len() == batch.len() => {
                results.iter().map(|result| outcome_of(node.broker, result)).collect()
            }
            Ok(other) => {
                logging::warn!(?other, "the controller refused all ISR proposals; sending them again");
                vec![ProposalOutcome::Unknown; batch.len()]
            }
            Err(error) => {
                logging::debug!(%error, count = batch.len(), "ISR proposals got no answer; sending them again");
                vec![ProposalOutcome::Unknown; batch.len()]
            }
        };
        let now = clock::now();
        for (proposed, outcome) in batch.drain(..).zip(outcomes) {
            if outcome == ProposalOutcome::Refused {
                logging::info!(
                    partition = ?proposed.partition, isr = ?proposed.proposal.isr,
                    "the controller refused an ISR proposal"
                );
            }
            proposed.partition.on_proposal_outcome(proposed.proposal.partition_epoch, outcome, now);
        }
    }
}

fn outcome_of(me: BrokerId, result: &Result<PartitionEpoch, IntentError>) -> ProposalOutcome {
    match result {
        Ok(_) => ProposalOutcome::Accepted,
        Err(IntentError::Metadata(error)) => match error {
            MetadataError::StalePartitionEpoch { .. }
            | MetadataError::StaleLeaderEpoch { .. }
            | MetadataError::NotLeader(_)
            | MetadataError::UnknownTopic
            | MetadataError::UnknownPartition => ProposalOutcome::Stale,
            // Another process has registered in this one's place, so this one's proposals no longer count.
            MetadataError::StaleBrokerEpoch { broker, .. } if *broker == me => ProposalOutcome::Stale,
            _ => ProposalOutcome::Refused,
        },
        Err(_) => ProposalOutcome::Refused,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_out_of_date_waits_for_the_image_and_the_rest_is_refused() {
        let me = BrokerId(1);
        let refused = |error| outcome_of(me, &Err(IntentError::Metadata(error)));
        let stale = MetadataError::StalePartitionEpoch { given: PartitionEpoch(1), current: PartitionEpoch(2) };
        assert_eq!(refused(stale), ProposalOutcome::Stale);
        assert_eq!(refused(MetadataError::IneligibleReplica(BrokerId(2))), ProposalOutcome::Refused);
        assert_eq!(outcome_of(me, &Ok(PartitionEpoch(3))), ProposalOutcome::Accepted);
    }
}
