//! The commands that change the voters. A cluster that has three voters keeps three.

use super::state::Operator;
use crate::machine::{self, trace};
use crate::plan::fault::Kind;
use crate::report;
use crate::run::Phase;
use highwater_proto::admin::{AddVoterRequest, RemoveVoterRequest, ReplaceLostRequest, VotersResponse};
use highwater_proto::rpc;
use std::time::Duration;
use tonic::Code;

pub const VOTERS_MIN: usize = 3;
/// Longer than the controller waits for a change of the voters.
const PAUSE: Duration = Duration::from_secs(7);
/// The controller begins a change after the voters' next heartbeats.
const DELAY_US_MAX: u64 = 60_000;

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
        self.pause_new_majority(node);
        let request = AddVoterRequest { node, timeout_ms: 2_000, ..Default::default() };
        let outcome = self.sender.send(rpc::quorum::ADD, request).await;
        self.votes.note(node, true, outcome.is_done(), outcome.open > 0);
        if outcome.is_refused_with(Code::AlreadyExists) && !outcome.is_done() && !self.votes.may_be(node, true) {
            report::fail("false refusal", format_args!("node {node} has no vote: {:?}", outcome.refusals));
        }
        outcome.responses.iter().for_each(|response| check_response(response, node, true));
        self.verify().await;
    }

    /// Sometimes pauses the new voter and an old one, if the plan has pauses. The change may then begin, and not end.
    fn pause_new_majority(&mut self, new: i32) {
        let (run, chance) = (&self.run, &mut self.sender.chance);
        if run.phase() != Phase::Faults || !run.plan.has_fault(Kind::Pause) || !chance.one_in(3) {
            return;
        }
        let followers =
            Vec::from_iter(self.view.voters().into_iter().filter(|id| Some(*id) != self.view.cluster.controller));
        let delay = Duration::from_micros(chance.between(0, DELAY_US_MAX));
        for id in chance.some(&followers, 1).into_iter().chain([new]) {
            let Some(process) = run.cluster.node(id).and_then(|node| node.process()) else { continue };
            tokio::task::spawn_local(async move {
                machine::sleep(delay).await;
                trace::tell(format_args!("operator: pauses {}", process.host()));
                report::count_fault(Kind::Pause);
                process.pause();
                machine::sleep(PAUSE).await;
                process.resume();
            });
        }
    }

    /// Takes a node's vote, or forgets a node without one. Does nothing unless enough voters stay.
    pub async fn remove_voter(&mut self, node: i32) {
        if !self.may_remove_voter(node) {
            return;
        }
        self.announce_voters(Some(node).filter(|node| self.votes.may_be(*node, true)));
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
