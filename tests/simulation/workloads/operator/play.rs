//! Gives one command after another until the run stops, and then brings the cluster to rest.

use super::directories::DirectoryMoves;
use super::removal::Removal;
use super::state::Operator;
use crate::clients::client::Client;
use crate::machine::{self, trace};
use crate::plan::shape::Roles;
use crate::run::{Run, within};
use crate::workloads::commands::sender::FULL_RATE;
use crate::workloads::commands::view::{View, is_moving};
use crate::workloads::plain::{IDEMPOTENT, Traffic};
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "operator";
const JOINING_BROKERS_MAX: usize = 2;
/// The time in which open commands arrive in a healed cluster.
const ARRIVAL_MAX: Duration = Duration::from_secs(3);
const REST_MAX: Duration = Duration::from_secs(90);

#[derive(Clone, Copy)]
enum Command {
    Move,
    Cancel,
    Factor,
    Elect,
    Drain,
    Directory,
    Restart,
    AddBroker,
    RemoveBroker,
    Voters,
}

pub async fn play(run: Rc<Run>) {
    let traffic = Traffic::new(&run, TOPIC, machine::stream("operator's topic").between(1, 4) as i32);
    let checker = Client::new(&run.cluster, "operator-checker");
    checker.create_topic(TOPIC, traffic.partitions, &[]).await;
    let mut operator = Operator::new(&run).await;
    let rate = *operator.sender.chance.choose(&[10_000, 30_000, FULL_RATE]);
    operator.sender.set_throttle(rate).await;
    run.prepared().await;
    // Other workloads may have placed their replicas meanwhile.
    operator.view = View::take(&run.cluster, &mut operator.sender.chance, None).await;

    let (producer, reader) = (traffic.start_producer(&run.cluster, IDEMPOTENT), traffic.start_reader(&run.cluster));
    let mut directories = DirectoryMoves::new(&operator);
    let removal = give_commands(&mut operator, &mut directories).await;
    futures::join!(producer, reader);
    come_to_rest(&mut operator, removal, &mut directories).await;
    traffic.read_back_and_judge(&checker).await;
}

/// Returns the removal that is under way when the run stops.
async fn give_commands(operator: &mut Operator, directories: &mut DirectoryMoves) -> Option<Removal> {
    use Command::*;
    let all = [Move, Move, Cancel, Factor, Elect, Drain, Directory, Restart, AddBroker, RemoveBroker, Voters, Voters];
    let (run, chance) = (operator.run.clone(), &mut operator.sender.chance);
    let (count, pause_ms) = (*chance.choose(&[3, 6, all.len()]), *chance.choose(&[200, 600, 1_500]));
    // An election succeeds in every healthy cluster, so it shows progress. Few clusters have several directories.
    let commands = [chance.some(&all, count), vec![Elect, Directory]].concat();
    let (mut removal, mut joined) = (None::<Removal>, 0);
    while !run.is_stopping() {
        let leaving = removal.as_ref().map(|removal| removal.node.id);
        match *operator.sender.chance.choose(&commands) {
            Move => operator.move_partition().await,
            Cancel => operator.cancel_move().await,
            Factor => operator.change_factor().await,
            Elect => operator.elect_preferred().await,
            Drain => toggle_drain(operator, leaving).await,
            Directory if run.cluster.shape.log_disks > 1 => directories.begin(operator).await,
            Restart => operator.restart_if_safe().await,
            AddBroker if joined < JOINING_BROKERS_MAX => {
                joined += 1;
                trace::tell(format_args!("operator: starts {}", run.cluster.add_node(Roles::Broker).host));
            }
            RemoveBroker if leaving.is_none() => removal = Removal::begin(operator),
            Voters if leaving.is_none() => operator.change_voters().await,
            _ => continue,
        }
        if let Some(under_way) = removal.take() {
            removal = under_way.go_on(operator).await;
        }
        let _ = directories.check(operator);
        operator.sender.pause(pause_ms).await;
    }
    removal
}

async fn toggle_drain(operator: &mut Operator, leaving: Option<i32>) {
    let staying = operator.view.brokers().filter(|broker| Some(broker.id) != leaving);
    let staying = Vec::from_iter(staying.map(|broker| (broker.id, broker.draining)));
    let (broker, is_drained) = *operator.sender.chance.choose(&staying);
    if is_drained || operator.is_spare(broker) || (operator.run.plan.workloads.len() == 1 && leaving.is_none()) {
        operator.set_draining(broker, !is_drained).await;
    }
}

async fn come_to_rest(operator: &mut Operator, mut removal: Option<Removal>, directories: &mut DirectoryMoves) {
    machine::sleep(ARRIVAL_MAX).await;
    operator.sender.set_throttle(FULL_RATE).await;
    within(REST_MAX, "the broker was not removed", async || {
        if let Some(under_way) = removal.take() {
            removal = under_way.go_on(operator).await;
        }
        removal.as_ref().map_or(Ok(()), |removal| Err(format!("{} is {}", removal.node.host, removal.node.state())))
    })
    .await;
    within(REST_MAX, "the operator's changes did not end", async || {
        operator.verify().await;
        let drained = operator.view.brokers().find(|broker| broker.draining).map(|broker| broker.id);
        if let Some(broker) = drained {
            operator.set_draining(broker, false).await;
            return Err(format!("broker {broker} is drained"));
        }
        if let Some(node) = operator.run.cluster.nodes().iter().find(|node| !operator.view.is_member(node.id)) {
            operator.restart_forgotten_nodes();
            machine::sleep(ARRIVAL_MAX).await;
            return Err(format!("{} is no member of the quorum", node.host));
        }
        if let Some((topic, partition)) = operator.view.partitions().find(|(_, partition)| is_moving(partition)) {
            return Err(format!("{} still moves: {partition:?}", topic.name));
        }
        directories.check(operator)?;
        operator.view.compare_disks(&operator.run.cluster, "")
    })
    .await;
}
