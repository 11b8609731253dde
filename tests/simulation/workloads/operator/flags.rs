//! A fact that commands turn on and off for each node, such as its vote.

use crate::report;
use std::collections::BTreeSet;

pub struct Flags {
    name: &'static str,
    /// The nodes that had the flag in the last view.
    set: BTreeSet<i32>,
    /// The commands that may take effect at any later time.
    open: BTreeSet<(i32, bool)>,
    /// The commands that have succeeded since the last view.
    done: BTreeSet<(i32, bool)>,
}

impl Flags {
    pub fn new(name: &'static str, set: BTreeSet<i32>) -> Flags {
        Flags { name, set, open: BTreeSet::new(), done: BTreeSet::new() }
    }

    pub fn note(&mut self, node: i32, value: bool, is_done: bool, is_open: bool) {
        self.done.extend(is_done.then_some((node, value)));
        self.open.extend(is_open.then_some((node, value)));
    }

    /// Whether the node's flag has this value, or an open command may give it that value.
    pub fn may_be(&self, node: i32, value: bool) -> bool {
        self.set.contains(&node) == value || self.is_open(node, value)
    }

    pub fn is_open(&self, node: i32, value: bool) -> bool {
        self.open.contains(&(node, value))
    }

    /// Fails the run unless the commands explain the flag of each of `nodes` in a new view.
    pub fn check(&mut self, nodes: impl Iterator<Item = i32>, after: BTreeSet<i32>) {
        for node in nodes {
            let (value, name) = (after.contains(&node), self.name);
            if self.open.contains(&(node, value)) || self.done.contains(&(node, value)) {
                continue;
            }
            if self.done.contains(&(node, !value)) {
                report::fail("false success", format_args!("`{name}` is still {value} for node {node}"));
            }
            if self.set.contains(&node) != value {
                report::fail("change without a command", format_args!("`{name}` has become {value} for node {node}"));
            }
        }
        (self.set, self.done) = (after, BTreeSet::new());
    }
}
