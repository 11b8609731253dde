//! The state of planning, and the rule for pruning.
//!
//! A topic that somebody has deleted and recreated is no longer the set's, so it is not pruned. A recreated ACL or user
//! is pruned all the same.

use crate::declaration::Declaration;
use crate::state::ClusterState;
use crate::step::Plan;
use highwater_metadata::sets::Member;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Default)]
pub(crate) struct PlanOptions<'a> {
    /// `None` if the objects belong to no set.
    pub set: Option<&'a str>,
    pub prunes: bool,
    /// A caller without the role admin gets a note about passwords, and no refusal.
    pub only_compares: bool,
}

pub(super) struct Planner<'a> {
    pub declared: &'a Declaration,
    pub state: &'a ClusterState,
    pub options: PlanOptions<'a>,
    pub plan: Plan,
    /// The members that the set has once the plan begins.
    pub kept: BTreeSet<Member>,
    /// The objects that `--prune` would delete.
    pub leftovers: Vec<String>,
    /// The objects that this set leaves to others.
    pub shared: Vec<String>,
    /// The values that the plan changes, and that another set has declared.
    pub contested: Vec<String>,
}

impl<'a> Planner<'a> {
    pub(super) fn is_member(&self, member: Member) -> bool {
        self.options.set.and_then(|name| self.state.sets.get(name)).is_some_and(|set| set.members.contains(&member))
    }

    /// Returns another set that has declared the object.
    pub(super) fn other_set(&self, member: Member) -> Option<&'a str> {
        let mut others = self.state.sets.iter().filter(|(name, _)| Some(name.as_str()) != self.options.set);
        others.find(|(_, set)| set.members.contains(&member)).map(|(name, _)| name.as_str())
    }

    /// Decides about an object that exists, and that no file declares. Returns whether to delete it.
    ///
    /// Such an object stays a member until it is gone, so the next run completes an interrupted one.
    pub(super) fn prunes(&mut self, member: Member, object: impl FnOnce() -> String) -> bool {
        if !self.is_member(member) {
            return false;
        }
        match (self.other_set(member), self.options.prunes) {
            (Some(other), true) => {
                self.shared.push(format!("{} (set {other})", object()));
                return false;
            }
            (None, false) => self.leftovers.push(object()),
            _ => {}
        }
        self.kept.insert(member);
        self.options.prunes
    }
}
