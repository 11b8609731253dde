//! Removes a broker in the steps of `highwater broker remove --stop`. Other commands come between the steps.

use super::placement::{Goal, Wish};
use super::state::Operator;
use super::voters::VOTERS_MIN;
use crate::cluster::Risk;
use crate::cluster::node::{Hold, Node};
use crate::machine::trace;
use crate::report;
use highwater_admin_api::vote;
use highwater_proto::admin::{DescribeQuorumRequest, MoveAwayRequest, RemovalRequest, UnregisterBrokerRequest};
use highwater_proto::rpc;
use std::rc::Rc;
use tonic::Code;

pub struct Removal {
    pub node: Rc<Node>,
    /// Keeps the empty broker down once it has stopped. From then on the removal is not given up.
    hold: Option<Hold>,
    /// A stopped voter counts like a lost disk until its vote is gone.
    risk: Option<Risk>,
    is_told_to_stop: bool,
}

impl Removal {
    /// Chooses a broker that the cluster can spare, whatever the open commands do.
    pub fn begin(operator: &mut Operator) -> Option<Removal> {
        let node = operator.sender.chance.choose(&operator.run.cluster.brokers()).clone();
        let is_registered = operator.view.brokers().any(|broker| broker.id == node.id);
        let lasting = operator.run.cluster.nodes().into_iter().filter(|other| !operator.votes.is_open(other.id, false));
        let can_lose_vote = !operator.votes.may_be(node.id, true)
            || (operator.certain_voters(None).len() >= VOTERS_MIN && lasting.count() > VOTERS_MIN);
        let stays_drained = !operator.drains.is_open(node.id, false);
        (is_registered && can_lose_vote && stays_drained && operator.is_spare(node.id)).then_some(Removal {
            node,
            hold: None,
            risk: None,
            is_told_to_stop: false,
        })
    }

    /// Takes the next step. Returns `None` once the broker is removed, or stays.
    pub async fn go_on(mut self, operator: &mut Operator) -> Option<Removal> {
        let id = self.node.id;
        let broker = operator.view.brokers().find(|broker| broker.id == id).map(|own| (own.replicas, own.draining));
        match broker {
            Some((0, true)) if self.hold.is_none() => {
                if operator.votes.may_be(id, true) {
                    self.risk = operator.run.cluster.risk(&self.node, false);
                    self.risk.as_ref()?;
                }
                self.hold = Some(self.node.hold_down());
            }
            Some((0, true)) if self.node.process().is_none() => self.unregister(operator).await,
            Some((0, true)) if self.is_told_to_stop => _ = operator.verify().await,
            Some((0, true)) => {
                let outcome = operator.sender.send(rpc::moves::STOP_BROKER, RemovalRequest { broker: id }).await;
                self.is_told_to_stop = outcome.is_done();
                operator.verify().await;
            }
            Some((_, is_drained)) => {
                let outcome = operator.sender.send(rpc::brokers::MOVE_AWAY, MoveAwayRequest { broker: id }).await;
                let wish = Wish { topic: None, partition: None, goal: Goal::Without(id) };
                operator.placement.note(wish, outcome.is_done(), outcome.open > 0);
                operator.verify().await;
                if outcome.is_refused_with(Code::FailedPrecondition) && self.hold.is_none() {
                    return None;
                }
                if outcome.is_done() && !is_drained {
                    operator.set_draining(id, true).await;
                }
            }
            None if operator.view.is_member(id) => self.hand_vote_over(operator).await,
            None => {
                trace::tell(format_args!("operator: {} is removed", self.node.host));
                report::count("brokers removed", 1);
                operator.run.cluster.retire(&self.node);
                self.risk.into_iter().for_each(|risk| drop(tokio::task::spawn_local(risk.end_when_whole())));
                return None;
            }
        }
        Some(self)
    }

    async fn unregister(&self, operator: &mut Operator) {
        let broker = self.node.id;
        // The console's call also hands the vote over. It counts on the voters that it sees.
        let is_done = if operator.view.voters() == operator.certain_voters(None) && operator.sender.chance.one_in(2) {
            let outcome = operator.sender.send(rpc::moves::FINISH_REMOVAL, RemovalRequest { broker }).await;
            let is_left = |refusal: &tonic::Status| refusal.message().contains("still a member of the quorum");
            let is_open = outcome.open > 0 || outcome.refusals.iter().any(is_left);
            for node in operator.run.cluster.nodes().iter().filter(|node| node.id != broker) {
                let is_successor = outcome.responses.iter().any(|response| response.vote_to == Some(node.id));
                operator.votes.note(node.id, true, is_successor, is_open && self.risk.is_some());
            }
            operator.votes.note(broker, false, outcome.responses.iter().any(|done| done.warning.is_none()), is_open);
            outcome.is_done()
        } else {
            let request = UnregisterBrokerRequest { broker, force: false };
            operator.sender.send(rpc::brokers::UNREGISTER, request).await.is_done()
        };
        operator.verify().await;
        let is_replica = operator.view.partitions().any(|(_, partition)| partition.replicas.contains(&broker));
        if is_done && (is_replica || operator.view.brokers().any(|known| known.id == broker)) {
            report::fail("false success", format_args!("broker {broker} is still registered, or has replicas"));
        }
    }

    async fn hand_vote_over(&self, operator: &mut Operator) {
        let id = self.node.id;
        let reports = operator.sender.send(rpc::quorum::DESCRIBE, DescribeQuorumRequest {}).await.responses;
        operator.verify().await;
        let Some(report) = reports.first() else { return };
        match vote::decide(report, &operator.view.cluster.nodes, id).successor {
            Some(successor) => operator.add_voter(successor).await,
            None if operator.may_remove_voter(id) => operator.remove_voter(id).await,
            // Open commands may still remove other voters, so one more is needed.
            None => {
                let (voters, nodes) = (operator.view.voters(), operator.run.cluster.nodes());
                let others = Vec::from_iter(nodes.iter().map(|node| node.id).filter(|other| !voters.contains(other)));
                let Some(other) = operator.sender.chance.some(&others, 1).pop() else { return };
                operator.add_voter(other).await;
            }
        }
    }
}
