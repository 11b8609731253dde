//! Packs the leaders' changes of tiered partitions into commands.

use crate::plan::{Item, PARTITIONS_PER_COMMAND_MAX, Packer, Plan};
use highwater_ids::BrokerId;
use highwater_metadata::command::Command;
use highwater_metadata::intent::IntentError;
use highwater_metadata::tier_change::TierChange;

/// Plans one result for each change. `apply` checks their epochs and revisions.
pub(crate) fn plan(broker: BrokerId, changes: Vec<TierChange>) -> Plan<()> {
    let mut packer = Packer::new(PARTITIONS_PER_COMMAND_MAX, PARTITIONS_PER_COMMAND_MAX);
    let items = changes
        .into_iter()
        .map(|change| match packer.add(change, 1) {
            Ok((command, position)) => Item::Proposed { command, position, outcome: () },
            Err(_) => Item::Decided(Err(IntentError::InvalidRequest("the change is too large".to_string()))),
        })
        .collect();
    Plan { commands: packer.into_commands(|changes| Command::CommitTier { broker, changes }), items }
}
