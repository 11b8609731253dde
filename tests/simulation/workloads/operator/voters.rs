//! The commands that change the voters. A cluster that has three voters keeps three.

use super::state::Operator;
use crate::machine::{self, seam, trace};
use crate::plan::fault::Kind;
use crate::report;
use crate::run::Phase;
use highwater_proto::admin::{AddVoterRequest, RemoveVoterRequest, ReplaceLostRequest, VotersResponse};
use highwater_proto::rpc;
use std::time::Duration;
use tonic::Code;

pub const VOTERS_MIN: usize = 3;
const CHANGE_BEGUN: &str = "change of voters begun";
/// Long enough for the election of another controller.
const PAUSE: Duration = Duration::from_secs(4);
/// Shorter than the way of a message and its response.
const LOOK_INTERVAL: Duration = Duration::from_micros(100);
const LOOKS_MAX: usize = 3_000;

impl Operator {
    pub async fn change_voters(&mut self) {
        let nodes = self.run.cluster.nodes();
        let node = self.sender.chance.choose(&nodes).id;
        let controller = self.view.cluster.controller.filter(|_| self.sender.chance.one_in(3));
        match self.run.cluster.node_at_risk().filter(|_| self.sender.chance.one_in(3)) {
            Some(lost) => self.replace_voter(lost).await,
            None if !self.view.voters().contains(&node) => self.add_voter(node).await,
            None => self.remove_voter(controller.unwrap_or(node)).await,
        }
    }

    pub async fn add_voter(&mut self, node: i32) {
        // A cluster with fewer than three voters needs all of them, so it must not count on a disk that may be lost.
        if self.certain_voters(None).len() < VOTERS_MIN && self.run.cluster.node_at_risk() == Some(node) {
            return;
        }
        self.announce_voters(Some(node));
        self.depose_controller_at(CHANGE_BEGUN);
        let request = AddVoterRequest { node, timeout_ms: 2_000, ..Default::default() };
        let outcome = self.sender.send(rpc::quorum::ADD, request).await;
        self.votes.note(node, true, outcome.is_done(), outcome.open > 0);
        if outcome.is_refused_with(Code::AlreadyExists) && !outcome.is_done() && !self.votes.may_be(node, true) {
            report::fail("false refusal", format_args!("node {node} has no vote: {:?}", outcome.refusals));
        }
        outcome.responses.iter().for_each(|response| check_response(response, node, true));
        self.verify().await;
    }

    /// Sometimes pauses the controller as soon as it reaches this branch, if the plan has pauses.
    pub fn depose_controller_at(&mut self, branch: &'static str) {
        let run = &self.run;
        if run.phase() != Phase::Faults || !run.plan.has_fault(Kind::Pause) || !self.sender.chance.one_in(3) {
            return;
        }
        let controller = self.view.cluster.controller.and_then(|id| run.cluster.node(id)?.process());
        let Some(process) = controller else { return };
        let count = move || seam::reached().get(branch).copied();
        let before = count();
        tokio::task::spawn_local(async move {
            for _ in 0..LOOKS_MAX {
                if count() > before {
                    trace::tell(format_args!("operator: pauses {}", process.host()));
                    report::count_fault(Kind::Pause);
                    process.pause();
                    machine::sleep(PAUSE).await;
                    return process.resume();
                }
                machine::sleep(LOOK_INTERVAL).await;
            }
        });
    }

    /// Takes a node's vote, or forgets a node without one. Does nothing unless enough voters stay.
    pub async fn remove_voter(&mut self, node: i32) {
        if !self.may_remove_voter(node) {
            return;
        }
        self.announce_voters(Some(node).filter(|node| self.votes.may_be(*node, true)));
        self.depose_controller_at(CHANGE_BEGUN);
        let outcome = self.sender.send(rpc::quorum::REMOVE, RemoveVoterRequest { node, ..Default::default() }).await;
        self.votes.note(node, false, outcome.is_done(), outcome.open > 0);
        if outcome.is_refused_with(Code::NotFound) && !outcome.is_done() && !self.votes.may_be(node, false) {
            report::fail("false refusal", format_args!("node {node} has a vote: {:?}", outcome.refusals));
        }
        outcome.responses.iter().for_each(|response| check_response(response, node, false));
        self.verify().await;
        self.restart_forgotten_nodes();
    }

    pub fn may_remove_voter(&self, node: i32) -> bool {
        !self.votes.may_be(node, true) || self.certain_voters(Some(node)).len() >= VOTERS_MIN
    }

    async fn replace_voter(&mut self, node: i32) {
        let request = ReplaceLostRequest { node, force: false, timeout_ms: 1_000 };
        let outcome = self.sender.send(rpc::quorum::REPLACE_LOST, request).await;
        outcome.responses.iter().for_each(|response| check_response(response, node, true));
        self.verify().await;
    }

    /// Restarts the nodes that the quorum has forgotten with their votes. They join again when they start.
    pub fn restart_forgotten_nodes(&self) {
        let forgotten = self.run.cluster.nodes().into_iter().filter(|node| !self.view.is_member(node.id));
        let processes = forgotten.filter(|node| !node.is_broker()).filter_map(|node| node.process());
        processes.for_each(|process| process.request_stop());
    }
}

fn check_response(response: &VotersResponse, node: i32, votes: bool) {
    if response.voters.iter().filter(|voter| voter.node == node).count() != usize::from(votes) {
        report::fail("false success", format_args!("the vote of node {node} should be {votes}: {response:?}"));
    }
}
