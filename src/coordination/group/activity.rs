//! The activity of a group as far as its offsets depend on it: may they be deleted, and do they expire?

use super::handle::GroupState;
use super::machine::Machine;
use highwater_metadata::image::Image;
use highwater_wire::embedded::{self, CONSUMER};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GroupActivity {
    /// The group was deleted or has moved to another broker.
    Dead,
    /// The group never had members: its consumers assign partitions to themselves.
    Standalone,
    Empty {
        /// When the last member left, by its coordinator's wall clock; `None` if that was not recorded.
        since_ms: Option<i64>,
    },
    Live {
        /// The members are consumers, so their subscriptions can be read.
        are_consumers: bool,
        /// No rebalance is under way.
        is_stable: bool,
        /// Topics that any member subscribes to, by name. `None` if some member's are not known: then it may read any
        /// topic.
        subscribed: Option<BTreeSet<String>>,
    },
}

impl GroupActivity {
    pub(crate) fn of(group: &str, state: &GroupState, image: &Image) -> GroupActivity {
        let machine = &state.machine;
        if machine.is_dead() {
            return GroupActivity::Dead;
        }
        if !machine.is_empty() {
            let are_consumers = machine.protocol_type() == CONSUMER || matches!(machine, Machine::Streams(_));
            return GroupActivity::Live {
                are_consumers,
                is_stable: machine.state_name() == "Stable",
                subscribed: if are_consumers { subscribed(machine) } else { None },
            };
        }
        let last = image.groups.groups.get(group).and_then(|stored| stored.history.last());
        // An empty group of another type loses its protocol type when a classic member begins to join.
        if machine.protocol_type().is_empty() && last.is_none() {
            return GroupActivity::Standalone;
        }
        GroupActivity::Empty { since_ms: last.filter(|last| last.members == 0).map(|last| last.at_ms) }
    }
}

/// Returns the topics that any member subscribes to, in either protocol. They come from the members themselves and not
/// from the image, so a subscription that is not committed yet counts too.
fn subscribed(machine: &Machine) -> Option<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    match machine {
        Machine::Share(_) | Machine::Dormant(_) => return None,
        Machine::Classic(group) => {
            for metadata in group.metadata() {
                all.extend(embedded::subscribed_topics(&metadata)?);
            }
        }
        Machine::Streams(group) => all = group.input_topics(),
        Machine::Consumer(group) => all = group.named_topics()?,
    }
    Some(all)
}
