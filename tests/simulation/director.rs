//! Plays one plan, from the start of the nodes to their clean stop.

use crate::cluster::Cluster;
use crate::machine::{self, network};
use crate::plan::Plan;
use crate::plan::shape::{MIRROR_NODES, Roles, Shape};
use crate::run::{Phase, Run, within};
use crate::workloads::{crossing, link};
use crate::{checks, faults, workloads};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};

const PREPARING_MAX: Duration = Duration::from_secs(60);
/// The time for the workloads to read back and check, and again for their finales.
const FINISHING_MAX: Duration = Duration::from_secs(300);

pub async fn play(plan: Plan) {
    let run = start_clusters(plan).await;
    let workloads = Vec::from_iter(workloads::of(&run.plan).map(|workload| spawn_local((workload.play)(run.clone()))));
    wait_for(&run, &workloads, Some(Phase::Faults), PREPARING_MAX).await;

    run.begin(Phase::Faults);
    let (faults, lasting) = faults::start(&run);
    machine::sleep(Duration::from_secs(run.plan.seconds)).await;

    run.begin(Phase::Healing);
    faults.healed().await;
    if let Some(broken) = lasting.spare_node(&run) {
        checks::progress(&run, Some(broken)).await;
    }
    lasting.heal().await;
    checks::progress(&run, None).await;

    run.begin(Phase::Stopping);
    wait_for(&run, &workloads, Some(Phase::Finale), FINISHING_MAX).await;
    for cluster in run.clusters() {
        checks::agreement(cluster).await;
    }

    run.begin(Phase::Finale);
    wait_for(&run, &workloads, None, FINISHING_MAX).await;
    for cluster in run.clusters() {
        checks::clean_stop(cluster).await;
    }
}

async fn start_clusters(plan: Plan) -> Rc<Run> {
    network::set_latency(Duration::from_micros(plan.shape.latency_us));
    let mut shape = plan.shape.clone();
    workloads::of(&plan).for_each(|workload| (workload.configure)(&mut shape.configs));
    let mut of_mirror = Shape { nodes: vec![Roles::Both; MIRROR_NODES], ..plan.shape.clone() };
    let configure = if plan.has_workload("crossing") { crossing::configure_mirror } else { link::configure };
    configure(&mut of_mirror.configs);
    let cluster = Cluster::start("node", shape);
    let is_older = plan.has_workload("upgrade") || crossing::begins_older(&plan);
    cluster.nodes().iter().for_each(|node| node.is_older.set(is_older));
    let mirror = plan.has_setup_of("link").then(|| Cluster::start("mirror", of_mirror));
    let run = Run::new(plan, cluster, mirror);
    for cluster in run.clusters() {
        checks::ready(cluster).await;
    }
    run
}

/// Waits until each workload has returned, or waits for `phase`.
async fn wait_for(run: &Run, workloads: &[JoinHandle<()>], phase: Option<Phase>, deadline: Duration) {
    within(deadline, format_args!("the workloads did not finish the phase {:?}", run.phase()), async || {
        let busy = run.plan.workloads.iter().zip(workloads).filter(|(_, task)| !task.is_finished());
        let busy = Vec::from_iter(busy.map(|(name, _)| name));
        let waiting = phase.map_or(0, |phase| run.waiting_for(phase));
        if busy.len() <= waiting { Ok(()) } else { Err(format!("{busy:?} still run, and {waiting} of them wait")) }
    })
    .await;
}
