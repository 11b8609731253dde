//! Decides whether the commands explain where each partition's replicas are going.
//!
//! The last command that took effect decides a partition's target. So the target must be the goal of a command that
//! has just succeeded, or of one that is open. Without a success it may also be the target of the view before.

use crate::workloads::commands::view::{View, is_moving, target};
use highwater_proto::admin::Partition;

/// A command's goal for some partitions. `None` stands for all topics, or all partitions.
#[derive(Clone, Debug)]
pub struct Wish {
    pub topic: Option<String>,
    pub partition: Option<i32>,
    pub goal: Goal,
}

#[derive(Clone, Debug)]
pub enum Goal {
    Replicas(Vec<i32>),
    Factor(usize),
    /// The move is cancelled.
    Original,
    /// The move is cancelled, unless it was complete.
    AtRest,
    /// The broker's replica moves to another. A partition that has just changed is left for the next call.
    Without(i32),
}

/// A target that fails the run, unless the balancer has set it.
pub struct Surprise {
    pub topic: String,
    pub partition: i32,
    pub invariant: &'static str,
    pub evidence: String,
}

#[derive(Default)]
pub struct Placement {
    /// The wishes that have succeeded since the last view.
    done: Vec<Wish>,
    /// The wishes that may take effect at any later time.
    open: Vec<Wish>,
}

impl Placement {
    pub fn note(&mut self, wish: Wish, is_done: bool, is_open: bool) {
        self.open.extend(is_open.then(|| wish.clone()));
        self.done.extend(is_done.then_some(wish));
    }

    /// Returns the partitions whose targets the commands do not explain.
    pub fn check(&mut self, before: &View, after: &View) -> Vec<Surprise> {
        let (done, mut surprises) = (std::mem::take(&mut self.done), Vec::new());
        for (topic, old) in before.partitions() {
            let Some(new) = after.same(topic, old) else { continue };
            let concerns = |wish: &&Wish| {
                wish.topic.as_ref().is_none_or(|name| *name == topic.name)
                    && wish.partition.is_none_or(|number| number == old.partition)
            };
            let goals = Vec::from_iter(done.iter().chain(&self.open).filter(concerns).map(|wish| &wish.goal));
            let is_claimed = done.iter().filter(concerns).any(|wish| !matches!(wish.goal, Goal::Without(_)));
            let is_reached = goals.iter().any(|goal| goal.is_reached(old, new, goals.len() == 1));
            if !is_reached && (is_claimed || target(old) != target(new)) {
                let invariant = if is_claimed { "false success" } else { "change without a command" };
                let evidence = format!("{}: {old:?} became {new:?}; goals: {goals:?}", topic.name);
                surprises.push(Surprise { topic: topic.name.clone(), partition: old.partition, invariant, evidence });
            }
        }
        surprises
    }
}

impl Goal {
    /// `is_alone` means that no other command can have changed `old` before this one came.
    fn is_reached(&self, old: &Partition, new: &Partition, is_alone: bool) -> bool {
        let (from, to) = (target(old), target(new));
        let has_all = |some: &[i32], of: &[i32]| of.iter().all(|broker| some.contains(broker));
        let is_restored = has_all(&old.replicas, &to) && !to.iter().any(|broker| old.adding.contains(broker));
        match self {
            Goal::Replicas(replicas) => to == *replicas,
            Goal::Factor(factor) => to.len() == *factor && (!is_alone || has_all(&from, &to) || has_all(&to, &from)),
            Goal::Original => !is_moving(new) && (!is_alone || is_restored),
            Goal::AtRest => !is_moving(new) && (!is_alone || is_restored || to == from),
            Goal::Without(broker) => {
                let is_replaced = || from.iter().zip(&to).all(|(old, new)| old == new || old == broker);
                !to.contains(broker) && (!is_alone || (from.len() == to.len() && is_replaced()))
            }
        }
    }
}
