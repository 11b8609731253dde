//! The activity of a group as far as its offsets depend on it: may they be deleted, and do they expire?

use super::handle::GroupState;
use super::machine::Machine;
use super::pieces;
use highwater_metadata::group_change::GroupMember;
use highwater_metadata::image::Image;
use highwater_metadata::image::groups::Group;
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
        let stored = image.groups.groups.get(group);
        if machine.is_dead() {
            return GroupActivity::Dead;
        }
        if !machine.is_empty() {
            let are_consumers = machine.protocol_type() == CONSUMER || matches!(machine, Machine::Streams(_));
            return GroupActivity::Live {
                are_consumers,
                is_stable: machine.state_name() == "Stable",
                subscribed: if are_consumers { subscribed(machine, stored.map(|stored| &**stored)) } else { None },
            };
        }
        let last = stored.and_then(|stored| stored.history.last());
        // An empty group of another type loses its protocol type when a classic member begins to join.
        if machine.protocol_type().is_empty() && last.is_none() {
            return GroupActivity::Standalone;
        }
        GroupActivity::Empty { since_ms: last.filter(|last| last.members == 0).map(|last| last.at_ms) }
    }
}

/// Returns the topics that any member subscribes to, in either protocol. Subscriptions of a classic group come from the
/// members themselves, so those of an uncommitted generation count too.
fn subscribed(machine: &Machine, stored: Option<&Group>) -> Option<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    match machine {
        Machine::Share(_) | Machine::Dormant(_) => return None,
        Machine::Classic(group) => {
            for metadata in group.metadata() {
                all.extend(embedded::subscribed_topics(&metadata)?);
            }
        }
        Machine::Streams(group) => all = group.input_topics(),
        Machine::Consumer(_) => {
            for member in pieces::joined(stored?).members.values() {
                match &**member {
                    GroupMember::Consumer(member) if member.subscribed_regex.as_deref().unwrap_or("").is_empty() => {
                        all.extend(member.subscribed_topics.iter().cloned());
                    }
                    // The topics that a pattern matches are not stored. A classic member in this group is left over
                    // from a torn write.
                    _ => return None,
                }
            }
        }
    }
    Some(all)
}
