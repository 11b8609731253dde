//! Asks whether a node can stop, checks the verdict, and restarts the node if it may.

use super::state::Operator;
use crate::machine;
use crate::report;
use crate::workloads::commands::view::View;
use futures::future::select;
use highwater_proto::admin::CanStopRequest;
use highwater_proto::rpc;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

/// The minimum ISR of all topics with three replicas or more.
const MIN_ISR: usize = 2;
const WATCH_INTERVAL: Duration = Duration::from_millis(10);
const DOWNTIME_MS_MAX: u64 = 1_500;

impl Operator {
    pub async fn restart_if_safe(&mut self) {
        let nodes = self.run.cluster.nodes();
        let node = self.sender.chance.choose(&nodes).clone();
        // The nodes that do not run at any moment of the call.
        let mut down = BTreeSet::from_iter(nodes.iter().map(|node| node.id));
        let outcome = {
            let watch = async {
                loop {
                    let runs = nodes.iter().filter(|node| node.process().is_some_and(|process| !process.is_paused()));
                    runs.for_each(|node| _ = down.remove(&node.id));
                    machine::sleep(WATCH_INTERVAL).await;
                }
            };
            let request = CanStopRequest { node: node.id, allow_downtime: false };
            match select(pin!(watch), pin!(self.sender.send(rpc::brokers::CAN_STOP, request))).await {
                futures::future::Either::Left((never, _)) => never,
                futures::future::Either::Right((outcome, _)) => outcome,
            }
        };
        let can_stop = outcome.responses.iter().any(|verdict| verdict.can_stop);
        let hold = can_stop.then(|| node.hold_down());
        node.process().filter(|_| can_stop).into_iter().for_each(|process| process.request_stop());
        // The view waits for a controller, and the other nodes may need this one to elect it.
        let downtime = Duration::from_millis(self.sender.chance.between(0, DOWNTIME_MS_MAX));
        tokio::task::spawn_local(async move {
            machine::sleep(downtime).await;
            drop(hold);
        });
        let before = self.verify().await;
        if can_stop && !down.contains(&node.id) {
            down.insert(node.id);
            self.check_verdict(node.id, &down, &before);
            report::count("restarts after CanStop", 1);
        }
    }

    /// Fails the run if the verdict has counted on a node that was down, or on a replica that was out of sync.
    fn check_verdict(&self, node: i32, gone: &BTreeSet<i32>, before: &View) {
        let voters = before.voters();
        let is_known = voters == self.certain_voters(None) && voters == self.view.voters();
        if is_known && voters.contains(&node) && voters.difference(gone).count() <= voters.len() / 2 {
            report::fail("false success", format_args!("node {node} can stop, with {gone:?} of {voters:?} gone"));
        }
        for (topic, old) in before.partitions().filter(|(_, old)| old.leader.is_some() && old.isr.contains(&node)) {
            let others = Vec::from_iter(old.replicas.iter().filter(|broker| !gone.contains(broker)));
            let is_unchanged = |new: &highwater_proto::admin::Partition| new.partition_epoch == old.partition_epoch;
            let Some(new) = self.view.same(topic, old).filter(|new| is_unchanged(new)) else { continue };
            if old.replicas.len() > MIN_ISR && others.iter().filter(|other| new.isr.contains(other)).count() < MIN_ISR {
                let evidence = format!("node {node} can stop, with {gone:?} gone from {}: {old:?}", topic.name);
                report::fail("false success", evidence);
            }
        }
    }
}
