//! Returns nodes to release 0.5 while the clients run. That works until the upgrade is finalized, and is refused then.

use super::setup::{Crossing, STEP_MAX};
use crate::machine;
use crate::plan::Plan;
use crate::report::{self, fail};
use crate::run::{Phase, within};
use crate::workloads::upgrade::Operator;
use chaos_checker::chance::Random;
use std::time::Duration;

/// Whether the first cluster is formed by the older release. Most other workloads need the newest level.
pub fn begins_older(plan: &Plan) -> bool {
    let allows_it = plan.workloads.iter().all(|name| name == "crossing" || name == "plain");
    plan.has_workload("crossing") && allows_it && machine::stream("release of crossing").one_in(3)
}

/// Upgrades one node after the other while the faults come.
pub async fn upgrade(crossing: &Crossing, chance: &mut Random) {
    let (run, operator) = (&crossing.run, Operator::new(&crossing.run));
    let nodes = run.cluster.nodes();
    for node in chance.some(&nodes, nodes.len()) {
        machine::sleep(Duration::from_millis(chance.between(0, run.plan.seconds * 1_000 / nodes.len() as u64))).await;
        if run.phase() == Phase::Faults {
            operator.restart(&node, false);
        }
    }
}

pub async fn roll_back(crossing: &Crossing) {
    Operator::new(&crossing.run).roll(true).await;
    report::count("queues rolled back", 1);
}

pub async fn finalize(crossing: &Crossing) {
    let (operator, node) = (Operator::new(&crossing.run), &crossing.run.cluster.nodes()[0]);
    operator.roll(false).await;
    within(STEP_MAX, "the upgrade was not finalized", async || operator.finalize(node).await).await;
}

/// Starts the older release on one node of a finalized cluster. The supervisor starts the newer one after a refusal.
pub async fn expect_refusal(crossing: &Crossing, chance: &mut Random) {
    let node = chance.choose(&crossing.run.cluster.nodes()).clone();
    Operator::new(&crossing.run).restart(&node, true);
    within(STEP_MAX, format_args!("{} did not come back from its rollback", node.host), async || {
        if node.runs_older.get() && node.is_ready() {
            fail("older release serves", format_args!("{} is ready, and the upgrade is finalized", node.host));
        }
        if node.is_ready() && !node.is_older.get() { Ok(()) } else { Err(node.state()) }
    })
    .await;
}
