//! Packs changes of users, delegation tokens, ACLs and quotas into commands.

use super::plan::{Item, Packer, Plan};
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::command::Command;
use highwater_metadata::intent::IntentError;
use highwater_metadata::raft::types::encoded_size;

const CHANGES_PER_COMMAND_MAX: usize = 1_000;
/// With the counts that `apply` allows, this keeps a snapshot below its bound.
const CHANGE_BYTES_MAX: u64 = 2_048;

/// Plans one result for each change, and keeps their order.
pub(crate) fn plan(changes: Vec<AccessChange>) -> Plan<()> {
    let mut packer = Packer::new(CHANGES_PER_COMMAND_MAX, CHANGES_PER_COMMAND_MAX);
    let refuse = |reason: String| Item::Decided(Err(IntentError::InvalidRequest(reason)));
    let plan_one = |change: AccessChange| {
        let bytes = encoded_size(&change).unwrap_or(u64::MAX);
        if bytes > CHANGE_BYTES_MAX && !matches!(change, AccessChange::SeedUsers(_)) {
            return refuse(format!(
                "the entry takes {bytes} bytes, and {CHANGE_BYTES_MAX} are allowed; use shorter names"
            ));
        }
        match packer.add(change, 1) {
            Ok((command, position)) => Item::Proposed { command, position, outcome: () },
            Err(_) => refuse("there are too many first users; create most of them with `highwater user create`".into()),
        }
    };
    let items = changes.into_iter().map(plan_one).collect();
    Plan { commands: packer.into_commands(|changes| Command::ChangeAccess { changes }), items }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_change_is_refused_alone() {
        let plan = plan([3_000, 10].map(|bytes| AccessChange::RemoveToken { id: "x".repeat(bytes) }).to_vec());
        assert!(matches!(plan.items[..], [Item::Decided(Err(_)), Item::Proposed { position: 0, .. }]));
    }
}
