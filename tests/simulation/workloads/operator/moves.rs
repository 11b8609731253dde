//! The commands that move replicas between brokers, and elect leaders.

use super::placement::{Goal, Wish};
use super::state::Operator;
use crate::report;
use crate::workloads::commands::sender::Outcome;
use crate::workloads::commands::view::{is_moving, target};
use highwater_proto::admin::{
    AlterReassignmentsRequest, CancelMovesRequest, ElectLeadersRequest, ElectionOutcome, MoveTopicRequest,
    MoveTopicResponse, Partition, ReassignmentChange,
};
use highwater_proto::rpc;

const MOVE_TOPIC: &str = "/highwater.admin.v1.Moves/MoveTopic";
/// A part of the refusal of a command that has changed some of its partitions.
const PARTLY_DONE: &str = "partitions were changed";

impl Operator {
    /// Moves a partition to any registered brokers. They may be down or drained, and the partition may be on the move.
    pub async fn move_partition(&mut self) {
        let Some((topic, partition)) = self.choose_partition(|_| true) else { return };
        let brokers = Vec::from_iter(self.view.brokers().map(|broker| broker.id));
        let replicas = self.sender.chance.some(&brokers, target(&partition).len().max(3));
        self.reassign(topic, partition.partition, replicas.clone(), Goal::Replicas(replicas)).await;
    }

    pub async fn cancel_move(&mut self) {
        let Some((topic, partition)) = self.choose_partition(is_moving) else { return self.move_partition().await };
        // A cancellation deletes the added replicas at once. It may leave records on one disk, which no fault may take.
        let keeps_two = |at: &Partition| at.isr.iter().filter(|broker| !at.adding.contains(broker)).count() >= 2;
        if self.run.plan.may_lose_data() && !self.view.topics[&topic].partitions.iter().all(keeps_two) {
            return;
        }
        if self.sender.chance.one_in(2) {
            return self.reassign(topic, partition.partition, Vec::new(), Goal::Original).await;
        }
        let request = CancelMovesRequest { topic: Some(topic.clone()), broker: None };
        let outcome = self.sender.send(rpc::moves::CANCEL, request).await;
        let wish = Wish { topic: Some(topic), partition: None, goal: Goal::AtRest };
        self.placement.note(wish, outcome.is_done(), is_open(&outcome));
        self.verify().await;
    }

    pub async fn change_factor(&mut self) {
        let Some((topic, partition)) = self.choose_partition(|_| true) else { return };
        let factor = if partition.replicas.len() == 3 { 4 } else { 3 };
        let request = MoveTopicRequest { topic: topic.clone(), replication_factor: Some(factor), ..Default::default() };
        let outcome: Outcome<MoveTopicResponse> = self.sender.send_to_path(MOVE_TOPIC, request).await;
        let wish = |partition, goal| Wish { topic: Some(topic.clone()), partition, goal };
        self.placement.note(wish(None, Goal::Factor(factor as usize)), false, is_open(&outcome));
        for plan in outcome.responses.iter().flat_map(|response| &response.plan) {
            for Partition { partition, .. } in &self.view.topics[&topic].partitions {
                let planned =
                    plan.moves.iter().find(|one| one.partition == *partition && one.to.len() == factor as usize);
                let goal = planned.map_or(Goal::Factor(factor as usize), |one| Goal::Replicas(one.to.clone()));
                self.placement.note(wish(Some(*partition), goal), true, false);
            }
        }
        self.verify().await;
    }

    pub async fn elect_preferred(&mut self) {
        let is_led_by_other = |partition: &Partition| partition.leader != partition.replicas.first().copied();
        let chosen = self.choose_partition(is_led_by_other).or_else(|| self.choose_partition(|_| true));
        let Some((topic, _)) = chosen else { return };
        let request = ElectLeadersRequest { topic: topic.clone(), ..Default::default() };
        let outcome = self.sender.send(rpc::topics::ELECT_LEADERS, request).await;
        let before = self.verify().await;
        let topic = &before.topics[&topic];
        for result in outcome.responses.iter().flat_map(|response| &response.results) {
            let Some(old) = topic.partitions.get(result.partition as usize) else { continue };
            let Some(new) = self.view.same(topic, old) else { continue };
            // With further changes in between, the preferred replica may have led for a while.
            let is_true = match (result.outcome(), new.partition_epoch - old.partition_epoch) {
                (ElectionOutcome::Elected, 0) => false,
                (ElectionOutcome::Elected, 1) | (ElectionOutcome::NotNeeded, 0) => !is_led_by_other(new),
                _ => true,
            };
            if !is_true {
                report::fail("false success", format_args!("{result:?} for {}: {old:?} became {new:?}", topic.name));
            }
        }
    }

    pub fn choose_partition(&mut self, fits: impl Fn(&Partition) -> bool) -> Option<(String, Partition)> {
        let fitting = Vec::from_iter(self.view.partitions().filter(|(_, partition)| fits(partition)));
        let (topic, partition) = self.sender.chance.some(&fitting, 1).pop()?;
        Some((topic.name.clone(), partition.clone()))
    }

    async fn reassign(&mut self, topic: String, partition: i32, replicas: Vec<i32>, goal: Goal) {
        let changes = vec![ReassignmentChange { topic: topic.clone(), partition, replicas }];
        let outcome = self.sender.send(rpc::reassignments::ALTER, AlterReassignmentsRequest { changes }).await;
        let is_done = outcome.responses.iter().any(|response| response.results[0].refused.is_none());
        self.placement.note(Wish { topic: Some(topic), partition: Some(partition), goal }, is_done, outcome.open > 0);
        self.verify().await;
    }
}

fn is_open<R>(outcome: &Outcome<R>) -> bool {
    outcome.open > 0 || outcome.refusals.iter().any(|refusal| refusal.message().contains(PARTLY_DONE))
}
