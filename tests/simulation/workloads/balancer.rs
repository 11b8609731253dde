//! The balancer evens out topics that lie on three brokers, and fills a broker that joins in the middle of the faults.

use super::commands::sender::{FULL_RATE, Sender};
use super::commands::view::{View, is_moving, target};
use super::plain::{IDEMPOTENT, Traffic};
use crate::clients::client::Client;
use crate::cluster::clocks;
use crate::machine::{self, seam, trace};
use crate::plan::shape::{Configs, Roles};
use crate::report;
use crate::run::{Phase, Run, within};
use highwater_proto::admin::{
    AlterReassignmentsRequest, ApplyBalanceRequest, DescribeBalanceRequest, Liveness, ReassignmentChange,
};
use highwater_proto::rpc;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The topics with records, without any, and with a pin.
const BUSY: &str = "balancer-busy";
const IDLE: &str = "balancer-idle";
const PINNED: &str = "balancer-pinned";
const TOLERANCE_PERCENT: usize = 5;
const LOOK_INTERVAL_MS: u64 = 1_500;
const AWAITED_HOLD_MS: i64 = 10_000;
const REST_MAX: Duration = Duration::from_secs(200);
/// The longest time between two plans, and a little more, at the full pace.
const PLAN_INTERVAL: Duration = Duration::from_secs(35);

pub fn configure(configs: &mut Configs) {
    let percent = TOLERANCE_PERCENT.to_string();
    let own = [("enable", "true"), ("hold.ms", "1000"), ("moves.max", "2"), ("tolerance.bytes", "10000")];
    let own = own.into_iter().chain([("tolerance.percent", percent.as_str())]);
    configs.extend(own.map(|(name, value)| (format!("highwater.balance.{name}"), value.to_string())));
}

pub async fn play(run: Rc<Run>) {
    let (mut sender, checker) = (Sender::new(&run, "balancer"), Client::new(&run.cluster, "balancer-checker"));
    let traffic = Traffic::new(&run, BUSY, sender.chance.between(2, 5) as i32);
    checker.create_topic(BUSY, traffic.partitions, &[]).await;
    checker.create_topic(IDLE, sender.chance.between(2, 8) as i32, &[]).await;
    checker.create_topic(PINNED, 1, &[("highwater.balance.pinned", "true")]).await;
    let mut view = crowd(&run, &mut sender).await;
    let rate = *sender.chance.choose(&[3_000, 20_000, FULL_RATE]);
    sender.set_throttle(rate).await;
    run.prepared().await;

    let (producer, reader) = (traffic.start_producer(&run.cluster, IDEMPOTENT), traffic.start_reader(&run.cluster));
    let mut joins_at = Some(machine::now() + Duration::from_millis(sender.chance.between(0, run.plan.seconds * 600)));
    while !run.is_stopping() {
        sender.pause(LOOK_INTERVAL_MS).await;
        if joins_at.take_if(|at| *at <= machine::now()).is_some() {
            trace::tell(format_args!("balancer: starts {}", run.cluster.add_node(Roles::Broker).host));
        }
        if sender.chance.one_in(10) {
            sender.send(rpc::balance::APPLY, ApplyBalanceRequest {}).await;
        } else if run.phase() > Phase::Faults {
            sender.send(rpc::balance::DESCRIBE, DescribeBalanceRequest::default()).await;
        }
        look(&run, &mut sender, &mut view).await;
    }
    futures::join!(producer, reader);
    sender.set_throttle(FULL_RATE).await;
    within(REST_MAX, "the balancer did not come to rest", async || rest(&run, &mut sender, &mut view).await).await;
    check_logged_moves();
    traffic.read_back_and_judge(&checker).await;
}

/// Checks each move that the balancer has logged. Beside an operator, no view tells who has made a move.
fn check_logged_moves() {
    for (host, line) in seam::lines_since("balancer moves", Duration::ZERO) {
        let count = |field| Some(line.split_once(field)?.1.split(']').next()?.split(',').count());
        if line.contains(&format!("topic={PINNED} "))
            || count(" from=[").is_none()
            || count(" from=[") != count(" to=[")
        {
            report::fail("bad move of the balancer", format_args!("{host} has logged {line}"));
        }
    }
}

/// Puts the busy and the idle topic on the first three brokers, with one preferred leader.
async fn crowd(run: &Run, sender: &mut Sender) -> View {
    let view = View::take(&run.cluster, &mut sender.chance, None).await;
    let replicas = Vec::from_iter(view.brokers().take(3).map(|broker| broker.id));
    let own = view.partitions().filter(|(topic, _)| [BUSY, IDLE].contains(&topic.name.as_str()));
    let changes = Vec::from_iter(own.map(|(topic, at)| ReassignmentChange {
        topic: topic.name.clone(),
        partition: at.partition,
        replicas: replicas.clone(),
    }));
    while !sender
        .send(rpc::reassignments::ALTER, AlterReassignmentsRequest { changes: changes.clone() })
        .await
        .is_done()
    {
        sender.pause(200).await;
    }
    View::take(&run.cluster, &mut sender.chance, None).await
}

/// Takes a new view. The balancer must not have moved the pinned topic, changed a factor, or given up a rack.
async fn look(run: &Run, sender: &mut Sender, view: &mut View) {
    let before = std::mem::replace(view, View::take(&run.cluster, &mut sender.chance, None).await);
    // An operator may do all of that. That of the workload `tier` moves only its own topics.
    let has_operator = |topic: &str| run.plan.has_workload("operator") || topic.starts_with("tier");
    for (topic, old) in before.partitions().filter(|(topic, _)| !has_operator(&topic.name)) {
        let Some(new) = view.same(topic, old).filter(|new| target(new) != target(old)) else { continue };
        report::count("moves of the balancer", 1);
        // A move to a full disk is cancelled, and the replicas from before it count again.
        let original = Vec::from_iter(old.replicas.iter().copied().filter(|broker| !old.adding.contains(broker)));
        let spread = racks(view, &target(old)).min(racks(view, &original));
        if topic.name == PINNED || target(new).len() != target(old).len() || racks(view, &target(new)) < spread {
            report::fail("bad move of the balancer", format_args!("{}: {old:?} became {new:?}", topic.name));
        }
    }
}

/// Succeeds if the cluster is even, and stays as it is for as long as the balancer may take to plan again.
async fn rest(run: &Run, sender: &mut Sender, view: &mut View) -> Result<(), String> {
    sender.pause(LOOK_INTERVAL_MS).await;
    let reports = sender.send(rpc::balance::DESCRIBE, DescribeBalanceRequest::default()).await.responses;
    let state = reports.first().map(|report| report.state.clone()).unwrap_or_default();
    // A hold that began on a clock that was ahead lasts for minutes. `apply` does not wait for it.
    let hosts = Vec::from_iter(run.cluster.nodes().iter().map(|node| node.host));
    let shown_ms = clocks::latest_shown_ms(&hosts, Duration::ZERO);
    if state.contains("held after") && hosts.iter().any(|host| shown_ms > clocks::wall_ms(*host) + AWAITED_HOLD_MS) {
        report::excuse("hold of the balancer from a clock that was ahead");
        sender.send(rpc::balance::APPLY, ApplyBalanceRequest {}).await;
    }
    look(run, sender, view).await;
    if state != "balanced" && !state.starts_with("nothing more can move") {
        return Err(format!("the balancer's state is {state:?}"));
    }
    check_even(run, view).map_err(|why| format!("{why}; the balancer's state is {state:?}"))?;
    let placement = |view: &View| Vec::from_iter(view.partitions().map(|(topic, at)| (topic.id.clone(), target(at))));
    let even = placement(view);
    let pace = run.cluster.shape.limits.get("balancer pause percent").copied().unwrap_or(100);
    machine::sleep(PLAN_INTERVAL * pace as u32 / 100 + Duration::from_secs(1)).await;
    look(run, sender, view).await;
    // The last records may be newer than the plan that found the cluster even. So the first moves after it are no fault.
    if placement(view) == even { Ok(()) } else { Err("the balancer keeps moving replicas".into()) }
}

/// Checks the goals that the manual promises, except that for bytes.
fn check_even(run: &Run, view: &View) -> Result<(), String> {
    let brokers =
        Vec::from_iter(view.brokers().filter(|broker| broker.liveness() == Liveness::Alive && !broker.draining));
    if brokers.len() != run.cluster.brokers().len() || view.partitions().any(|(_, partition)| is_moving(partition)) {
        return Err("brokers or replicas still come or go".into());
    }
    let all_racks = racks(view, &Vec::from_iter(brokers.iter().map(|broker| broker.id)));
    let mut leaders = BTreeMap::<i32, usize>::new();
    for (topic, partition) in view.partitions() {
        *leaders.entry(partition.replicas[0]).or_default() += 1;
        if topic.name != PINNED && racks(view, &partition.replicas) < all_racks.min(partition.replicas.len()) {
            return Err(format!("{} uses too few racks: {partition:?}", topic.name));
        }
    }
    let is_uneven = |high: usize, low: usize| high > low + 1.max(high * TOLERANCE_PERCENT / 100);
    for (one, other) in brokers.iter().flat_map(|one| brokers.iter().map(move |other| (one, other))) {
        let led = [one.id, other.id].map(|id| leaders.get(&id).copied().unwrap_or(0));
        if (one.rack == other.rack && is_uneven(one.replicas as usize, other.replicas as usize))
            || is_uneven(led[0], led[1])
        {
            let (ids, replicas) = ([one.id, other.id], [one.replicas, other.replicas]);
            return Err(format!("brokers {ids:?} have {replicas:?} replicas, and are first in {led:?} partitions"));
        }
    }
    Ok(())
}

/// Counts the racks of some brokers. A broker without a rack counts as one of its own.
fn racks(view: &View, brokers: &[i32]) -> usize {
    let own = view.brokers().filter(|broker| brokers.contains(&broker.id));
    BTreeSet::from_iter(own.map(|broker| broker.rack.clone().ok_or(broker.id))).len()
}
