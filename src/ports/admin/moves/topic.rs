//! Turns a request to move a topic into the wanted replicas of its partitions. Pure.

use super::survey::{Survey, Targets};
use crate::context::errors;
use highwater_admin_api::moves::named_replicas;
use highwater_controller::moves;
use highwater_controller::placement::{add_replicas, count_loads};
use highwater_controller::plan::Item;
use highwater_controller::replica_count::{self, BrokerFacts, PartitionFacts};
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::intent::ReassignmentWish;
use highwater_proto::admin::{MovePlan, MoveTopicRequest};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// Bounds a list of brokers, which is copied for each partition.
const REPLICAS_MAX: usize = 1_000;

/// Returns the partitions that the request names.
pub(super) fn selected(image: &Image, request: &MoveTopicRequest) -> Result<Vec<TopicPartition>, Status> {
    let topic = errors::find_topic(image, &request.topic)?;
    let count = topic.partitions.len();
    let numbers = (0..).take(count).filter(|number| request.partition.is_none_or(|only| only == *number));
    let selected: Vec<_> = numbers.map(|number| TopicPartition::new(topic.id, number)).collect();
    let missing = || format!("topic '{}' has no partition {}; it has {count}", topic.name, request.partition());
    if selected.is_empty() { Err(Status::not_found(missing())) } else { Ok(selected) }
}

/// Returns the plan for people, and the wishes for the controller. Fails if the controller would refuse any of them.
pub(super) fn plan(
    image: &Image,
    survey: &Survey,
    request: &MoveTopicRequest,
) -> Result<(MovePlan, Vec<ReassignmentWish>), Status> {
    let topic = errors::find_topic(image, &request.topic)?;
    let named = |id: TopicPartition| (id, named_replicas(request, id.partition).into_iter().map(BrokerId).collect());
    let targets: Targets = match (request.replication_factor, request.replicas.len()) {
        (Some(factor @ 1..), 0) => with_factor(image, survey, topic, request.partition, factor as usize)?,
        (None, 1..=REPLICAS_MAX) => selected(image, request)?.into_iter().map(named).collect(),
        _ => {
            return Err(Status::invalid_argument(format!(
                "give either a replication factor of at least 1, or 1 to {REPLICAS_MAX} brokers"
            )));
        }
    };
    let wishes = targets.iter().map(|(id, to)| ReassignmentWish { partition: *id, replicas: Some(to.clone()) });
    let wishes: Vec<_> = wishes.collect();
    for (item, (id, _)) in moves::alter(image, &survey.failing, wishes.clone(), false).items.iter().zip(&targets) {
        if let Item::Decided(Err(error)) = item {
            return Err(Status::failed_precondition(format!("{}-{}: {error}", topic.name, id.partition)));
        }
    }
    let mut loads = BTreeMap::new();
    topic.partitions.iter().for_each(|partition| add_replicas(&mut loads, &partition.replicas));
    let mut plan = survey.plan(image, &loads, &targets);
    let counts: BTreeSet<_> = plan.moves.iter().map(|one| (one.from.len(), one.to.len())).collect();
    let remarks: BTreeSet<_> =
        counts.into_iter().filter_map(|(from, to)| remark(image, &topic.name, from, to)).collect();
    plan.remarks.extend(remarks);
    let moving = topic.partitions.iter().filter(|partition| partition.reassignment.is_some()).count();
    if moving > 0 {
        plan.remarks
            .push(format!("Earlier moves of {moving} partitions are still under way, and count in the figures."));
    }
    Ok((plan, wishes))
}

fn with_factor(
    image: &Image,
    survey: &Survey,
    topic: &Topic,
    only: Option<i32>,
    factor: usize,
) -> Result<Targets, Status> {
    let loads = count_loads(image);
    let brokers = image.brokers.iter().map(|(id, broker)| {
        let takes_replicas = broker.takes_replicas() && !survey.unfit.contains(id);
        let replicas = loads.get(id).map_or(0, |load| load.replicas);
        (*id, BrokerFacts { rack: broker.registration.rack.clone(), takes_replicas, replicas })
    });
    let mut partitions = Vec::new();
    for (number, partition) in (0..).zip(&topic.partitions) {
        let (id, replicas) = (TopicPartition::new(topic.id, number), partition.target());
        let wanted = if only.is_none_or(|only| only == number) { factor } else { replicas.len() };
        if partition.reassignment.is_some() && wanted != replicas.len() {
            let name = &topic.name;
            return Err(Status::failed_precondition(format!(
                "{name}-{number} is being moved; wait for that, or cancel it"
            )));
        }
        let whole = replicas.iter().copied().filter(|broker| survey.sizes.contains_key(&(id, *broker))).collect();
        partitions.push(PartitionFacts { replicas, whole, wanted });
    }
    let changed = replica_count::change(&brokers.collect(), &partitions);
    let changed = changed.map_err(|error| Status::failed_precondition(error.to_string()))?;
    let targets = (0..).zip(changed).zip(&partitions).filter(|((_, to), facts)| *to != facts.replicas);
    Ok(targets.map(|((number, to), _)| (TopicPartition::new(topic.id, number), to)).collect())
}

/// Says what another number of replicas means for the safety of writes.
fn remark(image: &Image, topic: &str, from: usize, to: usize) -> Option<String> {
    let (before, after) = (image.effective_min_isr(topic, from), image.effective_min_isr(topic, to));
    match to {
        _ if from == to => None,
        1 => {
            Some("With one replica, a stopped broker stops its partitions, and a lost disk loses their records.".into())
        }
        _ if after == to => Some(format!("Writes with acks=all will need all {to} replicas; see min.insync.replicas.")),
        _ if after != before => Some(format!("The minimum of in-sync replicas changes from {before} to {after}.")),
        3.. if after == 1 => {
            Some("Writes with acks=all will still need only one replica; see min.insync.replicas.".into())
        }
        _ => None,
    }
}
