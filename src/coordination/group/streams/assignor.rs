//! The sticky assignor: spreads the active tasks evenly, and moves as few of them as it can. `standbys` adds the standby
//! tasks.
//!
//! The members' numbers of active tasks differ by one at most. A task stays with its member if there is a place for it.
//! Otherwise it goes to a member that has its state, then to a process that has it, and last to any member.

use super::standbys;
use highwater_metadata::streams_group::{Task, Tasks};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A member as the assignor sees it.
pub(crate) struct Candidate<'a> {
    pub process: &'a str,
    /// The member's last target.
    pub previous: &'a Tasks,
}

/// Returns the target of each member, in the order given. `tasks` is sorted, and `stateful` is a part of it.
pub(crate) fn assign(
    members: &[Candidate<'_>],
    tasks: &[Task],
    stateful: &[Task],
    standby_replicas: usize,
) -> Vec<Tasks> {
    let mut by_process: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        by_process.entry(member.process).or_default().push(index);
    }
    let processes: Vec<Vec<usize>> = by_process.into_values().collect();
    let previous: Vec<&Tasks> = members.iter().map(|member| member.previous).collect();
    let mut targets = vec![Tasks::default(); members.len()];
    if !members.is_empty() {
        assign_active(&processes, &previous, tasks, &mut targets);
        standbys::assign(&processes, &previous, stateful, standby_replicas, &mut targets);
    }
    targets
}

fn assign_active(processes: &[Vec<usize>], previous: &[&Tasks], tasks: &[Task], targets: &mut [Tasks]) {
    let mut open: BTreeSet<Task> = tasks.iter().copied().collect();
    let quotas = quotas(processes, previous, &open);
    for (member, target) in targets.iter_mut().enumerate() {
        // In this order, a member that must give up tasks keeps some of each subtopology.
        let mut own: Vec<Task> = previous[member].active.iter().copied().collect();
        own.sort_by_key(|task| task.partition);
        target.active = own.into_iter().filter(|task| open.remove(task)).take(quotas[member]).collect();
    }
    let mut give = |member: usize, task: &Task| {
        let has_place = targets[member].active.len() < quotas[member];
        has_place && open.remove(task) && targets[member].active.insert(*task)
    };
    for (member, tasks) in previous.iter().enumerate() {
        for task in &tasks.standby {
            give(member, task);
        }
    }
    for threads in processes {
        for task in threads.iter().flat_map(|member| previous[*member].all()) {
            let _is_given = threads.iter().any(|member| give(*member, task));
        }
    }
    // Members take turns, and so do their processes, so each subtopology is spread over them.
    let mut turns = Vec::new();
    for (process, threads) in processes.iter().enumerate() {
        for (thread, member) in threads.iter().enumerate() {
            turns.extend((targets[*member].active.len()..quotas[*member]).map(|load| (load, thread, process, *member)));
        }
    }
    turns.sort_unstable();
    for (task, (.., member)) in open.into_iter().zip(turns) {
        targets[member].active.insert(task);
    }
}

/// Returns the number of active tasks for each member. The tasks that an even split leaves over go to the processes by
/// their numbers of members, and among equals to the members that have their state.
fn quotas(processes: &[Vec<usize>], previous: &[&Tasks], tasks: &BTreeSet<Task>) -> Vec<usize> {
    let (each, left_over) = (tasks.len() / previous.len(), tasks.len() % previous.len());
    let running: BTreeSet<&Task> = previous.iter().flat_map(|tasks| &tasks.active).collect();
    let claim = |tasks: &&Tasks| {
        let orphans = tasks.standby.iter().filter(|task| !running.contains(task)).count();
        Reverse((tasks.active.len() > each, tasks.active.len() + orphans))
    };
    let claims: Vec<_> = previous.iter().map(claim).collect();
    let mut ranking = Vec::new();
    for (process, threads) in processes.iter().enumerate() {
        let mut threads = threads.clone();
        threads.sort_by_key(|member| claims[*member]);
        let ranked = threads.iter().enumerate();
        ranking
            .extend(ranked.map(|(rank, member)| {
                (standbys::cost_of_next(rank, threads.len()), claims[*member], process, *member)
            }));
    }
    ranking.sort_unstable();
    let mut quotas = vec![each; previous.len()];
    ranking.iter().take(left_over).for_each(|(.., member)| quotas[*member] += 1);
    quotas
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn tasks(counts: &[i32]) -> Vec<Task> {
        let of = |(subtopology, count): (u16, &i32)| (0..*count).map(move |partition| Task { subtopology, partition });
        (0..).zip(counts).flat_map(of).collect()
    }

    fn assigned(members: &[(String, Tasks)], tasks: &[Task], standbys: usize) -> Vec<(String, Tasks)> {
        let candidates: Vec<_> = members.iter().map(|(process, previous)| Candidate { process, previous }).collect();
        members.iter().map(|(process, _)| process.clone()).zip(assign(&candidates, tasks, tasks, standbys)).collect()
    }

    fn fresh(processes: &[u8]) -> Vec<(String, Tasks)> {
        processes.iter().map(|process| (process.to_string(), Tasks::default())).collect()
    }

    #[test]
    fn few_tasks_are_spread_over_processes() {
        let mut members = assigned(&fresh(&[1, 1, 1, 1]), &tasks(&[4]), 0);
        members.extend(fresh(&[2, 2, 2, 2]));
        let members = assigned(&members, &tasks(&[4]), 0);
        assert_eq!(members[4..].iter().map(|(_, tasks)| tasks.active.len()).sum::<usize>(), 2);
    }

    #[test]
    fn each_subtopology_is_spread() {
        let mut grown = assigned(&fresh(&[1]), &tasks(&[4, 4]), 0);
        grown.extend(fresh(&[2]));
        for members in [grown, fresh(&[1, 2])] {
            for (_, own) in assigned(&members, &tasks(&[4, 4]), 0) {
                assert_eq!(own.active.iter().map(|task| task.subtopology).collect::<Vec<_>>(), [0, 0, 1, 1]);
            }
        }
    }

    #[test]
    fn standbys_take_over_the_tasks_of_a_lost_process() {
        for lost in 0..3 {
            let mut before = assigned(&fresh(&[1, 2, 3]), &tasks(&[12]), 1);
            before.remove(lost);
            for ((_, before), (_, after)) in before.iter().zip(assigned(&before, &tasks(&[12]), 1)) {
                assert!(after.active.iter().all(|task| before.contains(task)), "{before:?} became {after:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn assignments_are_complete_even_and_sticky(
            first in prop::collection::vec(0u8..5, 1..9),
            staying in 0usize..9,
            joining in prop::collection::vec(0u8..6, 1..4),
            counts in prop::collection::vec(1i32..12, 1..4),
            standbys in 0usize..3,
        ) {
            let all = tasks(&counts);
            let mut before = assigned(&fresh(&first), &all, standbys);
            before.truncate(staying);
            before.extend(fresh(&joining));
            let after = assigned(&before, &all, standbys);
            let processes: BTreeSet<&String> = after.iter().map(|(process, _)| process).collect();
            for task in &all {
                prop_assert_eq!(after.iter().filter(|(_, own)| own.active.contains(task)).count(), 1);
                let copies = after.iter().flat_map(|(process, own)| own.all().filter(|held| *held == task).map(move |_| process));
                let copies: Vec<&String> = copies.collect();
                prop_assert_eq!(copies.len(), (standbys + 1).min(processes.len()));
                prop_assert_eq!(copies.iter().collect::<BTreeSet<_>>().len(), copies.len());
            }
            for ((_, before), (_, own)) in before.iter().zip(&after) {
                prop_assert!(own.active.len() - all.len() / after.len() <= 1);
                prop_assert!(own.active.is_subset(&before.active) || own.active.is_superset(&before.active));
            }
            prop_assert_eq!(assigned(&after, &all, standbys), after);
        }
    }
}
