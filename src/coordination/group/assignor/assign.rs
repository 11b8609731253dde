//! Runs an assignor.

use super::classes::classes;
use super::problem::{Assignor, Owned, Subscriber, Topics};
use super::{range, uniform};

/// Gives every partition of a subscribed topic to exactly one of its subscribers. Results are in the members' order.
pub fn assign(assignor: Assignor, members: &[Subscriber<'_>], topics: &Topics) -> Vec<Owned> {
    let classes = classes(members, topics);
    let mut targets = match assignor {
        Assignor::Uniform => uniform::assign(members, topics, &classes),
        Assignor::Range => range::assign(members, topics, &classes),
    };
    for target in &mut targets {
        target.values_mut().for_each(|partitions| partitions.sort_unstable());
    }
    targets
}
