//! Commands for the ISR proposals of leaders and for reports of damaged replicas. They are passed on unchanged, because
//! `apply` checks them against the current state.

use super::plan::{Item, PARTITIONS_PER_COMMAND_MAX, Packer, Plan};
use highwater_ids::{BrokerEpoch, BrokerId, PartitionEpoch};
use highwater_metadata::command::{Command, DamageReport, IsrProposal, MetadataError};
use highwater_metadata::image::Image;
use highwater_metadata::intent::IntentError;
use std::time::Duration;

/// A leader may become its partition's only in-sync replica only if it has responded to the controller within this time.
/// Otherwise a firewall may hide it from its followers too. It is then fenced soon, and one of them must take over.
pub(crate) const SOLE_RESPONSE_AGE_MAX: Duration = Duration::from_secs(1);

/// Packs the proposals of many partitions into commands. A broker with a stale epoch is refused without a commit: the
/// controller's image always includes the registration that replaced that epoch.
pub(crate) fn plan(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    is_reached: bool,
    proposals: Vec<IsrProposal>,
) -> Plan<PartitionEpoch> {
    let refusal = match image.brokers.get(&broker) {
        None => Some(MetadataError::UnknownBroker(broker)),
        Some(known) if known.epoch != epoch => {
            Some(MetadataError::StaleBrokerEpoch { broker, given: epoch, current: known.epoch })
        }
        Some(_) => None,
    };
    let mut packer = Packer::new(PARTITIONS_PER_COMMAND_MAX, PARTITIONS_PER_COMMAND_MAX);
    let items = proposals
        .into_iter()
        .map(|proposal| match &refusal {
            Some(error) => Item::Decided(Err(error.clone().into())),
            None if proposal.isr.len() == 1 && !is_reached => {
                Item::Decided(Err(MetadataError::IneligibleLeader(broker).into()))
            }
            None => match packer.add(proposal, 1) {
                Ok((command, position)) => Item::Proposed { command, position, outcome: PartitionEpoch(0) },
                Err(_) => Item::Decided(Err(IntentError::InvalidRequest("the proposed ISR is too large".to_string()))),
            },
        })
        .collect();
    Plan { commands: packer.into_commands(|proposals| Command::AlterIsr { broker, epoch, proposals }), items }
}

/// Packs reports of damaged or lost replicas into commands. `apply` checks each report.
pub(crate) fn plan_damage(reports: Vec<DamageReport>, command: impl Fn(Vec<DamageReport>) -> Command) -> Plan<()> {
    let mut packer = Packer::new(PARTITIONS_PER_COMMAND_MAX, PARTITIONS_PER_COMMAND_MAX);
    let items = reports
        .into_iter()
        .map(|report| match packer.add(report, 1) {
            Ok((command, position)) => Item::Proposed { command, position, outcome: () },
            Err(_) => Item::Decided(Err(IntentError::InvalidRequest("the report is too large".to_string()))),
        })
        .collect();
    Plan { commands: packer.into_commands(command), items }
}

#[cfg(test)]
mod tests {
    use super::super::testing::image_with;
    use super::*;
    use highwater_ids::*;

    #[test]
    fn a_stale_broker_is_refused_and_many_proposals_split() {
        let image = image_with(&[1]);
        let proposal = IsrProposal {
            partition: TopicPartition::new(TopicId::default(), 0),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            isr: vec![(BrokerId(1), BrokerEpoch(11))],
        };
        let with_follower = IsrProposal { isr: [1, 2].map(|id| (BrokerId(id), BrokerEpoch(11))).into(), ..proposal };
        let unreached = plan(&image, BrokerId(1), BrokerEpoch(11), false, vec![proposal.clone(), with_follower]);
        assert!(matches!(unreached.items[..], [Item::Decided(Err(_)), Item::Proposed { .. }]));
        let all = vec![proposal; 2_500];
        assert_eq!(plan(&image, BrokerId(1), BrokerEpoch(11), true, all.clone()).commands.len(), 3);
        assert!(plan(&image, BrokerId(1), BrokerEpoch(10), true, all.clone()).commands.is_empty());
        assert!(plan(&image, BrokerId(2), BrokerEpoch(11), true, all).commands.is_empty());
    }
}
