//! Asks brokers about the replicas that a plan concerns, and sums the plan up for people.

use crate::context::nodes::join_each;
use crate::context::views::ids;
use crate::doctor::examiner::Examiner;
use highwater_controller::placement::Load;
use highwater_controller::replica_states::ReplicaStates;
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::{Partition, in_sync_to_complete};
use highwater_proto::admin::{BrokerReplicas, MovePlan, ReplicaMove};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

/// Partitions with their wanted replicas.
pub(crate) type Targets = Vec<(TopicPartition, Vec<BrokerId>)>;

#[derive(Default)]
pub(crate) struct Survey {
    /// The bytes of the in-sync replicas that have just responded.
    pub sizes: BTreeMap<(TopicPartition, BrokerId), u64>,
    /// Brokers that are not fenced, but do not respond or have no space.
    pub unfit: BTreeSet<BrokerId>,
    /// Brokers whose disks may be failing, or could not be examined. Their copies do not count as whole.
    pub failing: BTreeSet<BrokerId>,
}

impl Survey {
    pub(crate) async fn take(
        image: &Image,
        replicas: &dyn ReplicaStates,
        examiner: &Arc<Examiner>,
        partitions: &[TopicPartition],
    ) -> Survey {
        let health = examiner.examine_anew(false).await.unwrap_or_default();
        let mut calls = Vec::new();
        for (&broker, _) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
            let is_in_sync = |id: &TopicPartition| image.partition(*id).is_some_and(|it| it.isr.contains(&broker));
            let asked = partitions.iter().copied().filter(is_in_sync).collect();
            calls.push((broker, async move { tokio::join!(replicas.ask(broker, asked), replicas.folders(broker)) }));
        }
        let mut survey = Survey::default();
        for (broker, (states, folders)) in join_each(calls).await {
            if !health.sound_brokers.contains(&broker.0) {
                survey.failing.insert(broker);
                survey.unfit.insert(broker);
                continue;
            }
            if states.is_err() || folders.is_ok_and(|folders| folders.iter().all(|folder| folder.is_full)) {
                survey.unfit.insert(broker);
            }
            let online = states.into_iter().flatten().filter(|state| !state.is_offline());
            survey.sizes.extend(online.map(|state| ((state.partition, broker), state.size_bytes)));
        }
        survey
    }

    /// Describes the moves to `targets`. `loads` counts the replicas that the brokers have now.
    pub(crate) fn plan(&self, image: &Image, loads: &BTreeMap<BrokerId, Load>, targets: &Targets) -> MovePlan {
        let mut plan = MovePlan { bytes: Some(0), ..MovePlan::default() };
        let (mut gains, mut hasher, mut leaderless) = (BTreeMap::<BrokerId, i64>::new(), DefaultHasher::new(), 0);
        let mut awaited = BTreeSet::new();
        for (id, to) in targets {
            let found = image.topic(id.topic).zip(image.partition(*id));
            let Some((topic, partition)) = found.filter(|(_, partition)| partition.replicas != *to) else { continue };
            partition.replicas.iter().for_each(|broker| *gains.entry(*broker).or_default() -= 1);
            to.iter().for_each(|broker| *gains.entry(*broker).or_default() += 1);
            awaited.extend(awaited_brokers(partition, to, image.effective_min_isr(&topic.name, to.len())));
            let size = partition.leader.and_then(|leader| self.sizes.get(&(*id, leader)));
            for _ in to.iter().filter(|broker| !partition.original().contains(broker)) {
                plan.bytes = plan.bytes.zip(size).map(|(sum, size)| sum.saturating_add(*size));
            }
            leaderless += usize::from(partition.leader.is_none());
            let from = ids(partition.original());
            let one = ReplicaMove { topic: topic.name.clone(), partition: id.partition, from, to: ids(to) };
            hasher.write(&one.encode_to_vec());
            plan.moves.push(one);
        }
        plan.id = hasher.finish() as u32;
        if leaderless > 0 {
            plan.remarks
                .push(format!("{leaderless} of the partitions have no leader. Their moves wait until they have one."));
        }
        for (id, broker) in &image.brokers {
            let (now, gain) = (loads.get(id).map_or(0, |load| load.replicas), gains.get(id).copied().unwrap_or(0));
            if awaited.contains(id) && (broker.fenced || self.unfit.contains(id)) {
                plan.remarks.push(format!(
                    "Broker {id} is down, full or failing. The moves to it wait until it takes records."
                ));
            }
            let rack = broker.registration.rack.clone();
            plan.brokers.push(BrokerReplicas { broker: id.0, rack, now, planned: now.saturating_add_signed(gain) });
        }
        plan
    }
}

/// Returns the brokers that a move waits for: the new ones, and those out of sync if the others are too few (rule 12).
fn awaited_brokers(partition: &Partition, target: &[BrokerId], min_isr: usize) -> Vec<BrokerId> {
    let is_new = |broker: &BrokerId| !partition.original().contains(broker);
    let in_sync_before = partition.isr.iter().filter(|broker| !is_new(broker)).count();
    let in_sync_after = target.iter().filter(|broker| is_new(broker) || partition.isr.contains(broker)).count();
    let is_short = in_sync_after < in_sync_to_complete(target.len(), in_sync_before, min_isr);
    target.iter().copied().filter(|broker| is_new(broker) || (is_short && !partition.isr.contains(broker))).collect()
}
