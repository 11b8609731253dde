//! Assigns standby tasks. The copies of a task lie in different processes, and stay where its state is already.

use highwater_metadata::streams_group::{Task, Tasks};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the cost of one more task for a process that has `tasks` on `threads` members. Choosing the lowest cost each
/// time shares the tasks in proportion to the members.
pub(crate) fn cost_of_next(tasks: usize, threads: usize) -> u64 {
    ((2 * tasks as u64 + 1) << 32) / threads as u64
}

/// Adds `replicas` standbys of each task to `targets`, which hold the active tasks. `processes` lists the members of
/// each process. With too few processes a task gets fewer standbys.
pub(crate) fn assign(
    processes: &[Vec<usize>],
    previous: &[&Tasks],
    tasks: &[Task],
    replicas: usize,
    targets: &mut [Tasks],
) {
    let replicas = replicas.min(processes.len() - 1);
    if replicas == 0 {
        return;
    }
    // The processes of each task. The first one has it as active.
    let mut copies: BTreeMap<Task, Vec<usize>> = tasks.iter().map(|task| (*task, Vec::new())).collect();
    let mut loads = Loads::new(processes);
    let members = || (0..).zip(processes).flat_map(|(process, threads)| threads.iter().map(move |one| (process, *one)));
    let active = members().map(|(process, member)| (process, &targets[member].active));
    let former_standby = members().map(|(process, member)| (process, &previous[member].standby));
    let former_active = members().map(|(process, member)| (process, &previous[member].active));
    for (process, own) in active.chain(former_standby).chain(former_active) {
        for task in own {
            if let Some(holders) = copies.get_mut(task).filter(|all| all.len() <= replicas && !all.contains(&process)) {
                loads.add(process, isize::from(!holders.is_empty()));
                holders.push(process);
            }
        }
    }
    // The standbys of one process's tasks go to the others in turn, so that all of them can take a share when it fails.
    let mut turns: Vec<usize> = (0..processes.len()).collect();
    for holders in copies.values_mut() {
        let Some(&active) = holders.first() else { continue };
        while holders.len() <= replicas {
            turns[active] = (turns[active] + 1) % processes.len();
            if !holders.contains(&turns[active]) {
                loads.add(turns[active], 1);
                holders.push(turns[active]);
            }
        }
    }
    // Each move lowers the sum of all costs, so the loop ends.
    while copies.values_mut().map(|holders| loads.even_out(holders)).sum::<usize>() > 0 {}
    for (task, holders) in &copies {
        for process in holders.iter().skip(1) {
            let load = |member: usize| targets[member].active.len() + targets[member].standby.len();
            let threads = processes[*process].iter().copied();
            if let Some(member) = threads.min_by_key(|member| (!previous[*member].contains(task), load(*member))) {
                targets[member].standby.insert(*task);
            }
        }
    }
}

/// The numbers of standbys that the processes have.
struct Loads<'a> {
    processes: &'a [Vec<usize>],
    counts: Vec<usize>,
    /// Each process behind the cost of a further standby there.
    by_cost: BTreeSet<(u64, usize)>,
}

impl<'a> Loads<'a> {
    fn new(processes: &'a [Vec<usize>]) -> Loads<'a> {
        let by_cost =
            (0..).zip(processes).map(|(process, threads)| (cost_of_next(0, threads.len()), process)).collect();
        Loads { processes, counts: vec![0; processes.len()], by_cost }
    }

    fn add(&mut self, process: usize, standbys: isize) {
        let threads = self.processes[process].len();
        self.by_cost.remove(&(cost_of_next(self.counts[process], threads), process));
        self.counts[process] = self.counts[process].saturating_add_signed(standbys);
        self.by_cost.insert((cost_of_next(self.counts[process], threads), process));
    }

    /// Moves the standbys of one task to cheaper processes. Returns the number of moves.
    fn even_out(&mut self, holders: &mut [usize]) -> usize {
        let mut moves = 0;
        for copy in 1..holders.len() {
            let from = holders[copy];
            let saved = cost_of_next(self.counts[from] - 1, self.processes[from].len());
            let cheapest = self.by_cost.iter().copied().find(|(_, process)| !holders.contains(process));
            if let Some((_, to)) = cheapest.filter(|(cost, _)| *cost < saved) {
                self.add(from, -1);
                self.add(to, 1);
                holders[copy] = to;
                moves += 1;
            }
        }
        moves
    }
}
