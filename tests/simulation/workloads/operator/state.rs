//! The operator's knowledge of the cluster, and the checks that follow each command.

use super::flags::Flags;
use super::placement::{Placement, Surprise};
use crate::machine::{self, seam};
use crate::report;
use crate::run::Run;
use crate::workloads::commands::sender::Sender;
use crate::workloads::commands::view::View;
use highwater_proto::admin::SetDrainingRequest;
use highwater_proto::rpc;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The time in which a controller logs the outcome of a change that its balancer has proposed.
const LOGGING_MAX: Duration = Duration::from_secs(20);

pub struct Operator {
    pub run: Rc<Run>,
    pub sender: Sender,
    pub view: View,
    pub placement: Placement,
    pub drains: Flags,
    pub votes: Flags,
}

impl Operator {
    pub async fn new(run: &Rc<Run>) -> Operator {
        let mut sender = Sender::new(run, "operator");
        let view = View::take(&run.cluster, &mut sender.chance, None).await;
        let (drains, votes) = (Flags::new("draining", BTreeSet::new()), Flags::new("voter", view.voters()));
        Operator { run: run.clone(), sender, view, placement: Placement::default(), drains, votes }
    }

    /// Takes a new view, and checks it against the commands since the last one. Returns that last view.
    pub async fn verify(&mut self) -> View {
        let after = View::take(&self.run.cluster, &mut self.sender.chance, None).await;
        for broker in after.brokers().filter(|broker| broker.draining && !self.drains.may_be(broker.id, false)) {
            check_gets_no_replicas(broker.id, &self.view, &after);
        }
        for surprise in self.placement.check(&self.view, &after) {
            match self.find_balancers_move(&surprise).await {
                Some(excuse) => report::excuse(excuse),
                None => report::fail(surprise.invariant, surprise.evidence),
            }
        }
        let drained = after.brokers().filter(|broker| broker.draining).map(|broker| broker.id).collect();
        self.drains.check(after.brokers().map(|broker| broker.id), drained);
        self.votes.check(self.run.cluster.nodes().iter().map(|node| node.id), after.voters());
        self.announce_voters(None);
        std::mem::replace(&mut self.view, after)
    }

    /// Looks for a sign that the balancer has changed this partition since the last view. The balancer logs a move only
    /// after its commit, so a controller that is deposed or gets no response may leave none.
    async fn find_balancers_move(&mut self, surprise: &Surprise) -> Option<&'static str> {
        let (since, end) = (self.view.began_at, machine::now() + LOGGING_MAX);
        let subject = format!("topic={} partition={} ", surprise.topic, surprise.partition);
        let has_line = |branch, words: &str| seam::lines_since(branch, since).iter().any(|it| it.1.contains(words));
        let mut term = self.view.cluster.term;
        while self.run.plan.has_workload("balancer") {
            match () {
                () if has_line("balancer moves", &subject) => return Some("move of the balancer"),
                () if has_line("balancer cancels", "") => return Some("move that the balancer cancelled"),
                () if has_line("balancer's change not committed", "") || term != self.view.cluster.term => {
                    return Some("move of the balancer without a log line");
                }
                () if machine::now() > end => break,
                () => self.sender.pause(500).await,
            }
            term = View::take(&self.run.cluster, &mut self.sender.chance, Some("")).await.cluster.term;
        }
        None
    }

    /// Tells the faults which nodes vote. `changing` is a node whose vote is about to come or go.
    pub fn announce_voters(&self, changing: Option<i32>) {
        let nodes = Vec::from_iter(self.run.cluster.nodes().iter().map(|node| node.id));
        let possible = nodes.iter().copied().filter(|id| self.votes.may_be(*id, true) || changing == Some(*id));
        self.run.cluster.set_voters(self.certain_voters(changing), possible.collect());
    }

    /// Returns the voters that no open command can remove.
    pub fn certain_voters(&self, except: Option<i32>) -> BTreeSet<i32> {
        let nodes = self.run.cluster.nodes();
        nodes.iter().map(|node| node.id).filter(|id| !self.votes.may_be(*id, false) && except != Some(*id)).collect()
    }

    /// Whether three other brokers take replicas, so that each workload can create its topics.
    pub fn is_spare(&self, broker: i32) -> bool {
        self.view.brokers().filter(|other| other.id != broker && !self.drains.may_be(other.id, true)).count() >= 3
    }

    pub async fn set_draining(&mut self, broker: i32, draining: bool) {
        let outcome = self.sender.send(rpc::brokers::SET_DRAINING, SetDrainingRequest { broker, draining }).await;
        self.drains.note(broker, draining, outcome.is_done(), outcome.open > 0);
        self.verify().await;
    }
}

fn check_gets_no_replicas(broker: i32, before: &View, after: &View) {
    for (topic, new) in after.partitions().filter(|(_, partition)| partition.replicas.contains(&broker)) {
        if before.same(topic, new).is_some_and(|old| !old.replicas.contains(&broker)) {
            report::fail("replica on a drained broker", format_args!("broker {broker} got {}: {new:?}", topic.name));
        }
    }
}
