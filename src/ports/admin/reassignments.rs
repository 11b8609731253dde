//! The `Reassignments` service: begins, cancels and lists moves of partitions, with their progress.

use crate::context::audit_notes::RefusedItems;
use crate::context::errors::{self, Reply};
use crate::context::nodes::join_each;
use crate::context::parts::AdminParts;
use crate::context::views::ids;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_controller::replica_states::ReplicaState;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::topics::Partition;
use highwater_metadata::intent::{Intent, ReassignmentWish};
use highwater_proto::admin::reassignments_server::Reassignments;
use highwater_proto::admin::{
    self as proto, AlterReassignmentsRequest, AlterReassignmentsResponse, ListReassignmentsRequest,
    ListReassignmentsResponse, ReassignmentResult,
};
use highwater_text::words::named;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Changes in one request.
const CHANGES_MAX: usize = 50_000;

pub(crate) struct ReassignmentsService {
    pub parts: Arc<AdminParts>,
}

impl Reassignments for ReassignmentsService {
    async fn alter(&self, request: Request<AlterReassignmentsRequest>) -> Reply<AlterReassignmentsResponse> {
        let changes = request.into_inner().changes;
        if changes.len() > CHANGES_MAX {
            return Err(Status::invalid_argument(format!("at most {CHANGES_MAX} changes may be asked for at a time")));
        }
        let image = self.parts.proven_image().await?;
        let mut wishes = Vec::with_capacity(changes.len());
        for change in &changes {
            let topic = errors::find_topic(&image, &change.topic)?;
            let replicas: Vec<BrokerId> = change.replicas.iter().copied().map(BrokerId).collect();
            wishes.push(ReassignmentWish {
                partition: TopicPartition::new(topic.id, change.partition),
                replicas: (!replicas.is_empty()).then_some(replicas),
            });
        }
        let intent = Intent::AlterReassignments { wishes, keep_replication_factor: false };
        let results = self.parts.submit_items(intent).await?;
        let refused = RefusedItems(results.iter().filter(|result| result.is_err()).count());
        let results = changes.into_iter().zip(results).map(|(change, result)| ReassignmentResult {
            topic: change.topic,
            partition: change.partition,
            refused: result.err().map(|error| error.to_string()),
        });
        Ok(refused.with(AlterReassignmentsResponse { results: results.collect() }))
    }

    async fn list(&self, request: Request<ListReassignmentsRequest>) -> Reply<ListReassignmentsResponse> {
        let (acls, image) = (CallerAcls::of(&request), self.parts.image());
        let mut moving = moving(&image, &request.into_inner());
        moving.retain(|(topic, ..)| acls.sees_topic(topic));
        let told = self.ask(&moving).await;
        let reassignments =
            moving.iter().map(|(name, id, partition)| row(&image, name, *id, partition, &told)).collect();
        Ok(Response::new(ListReassignmentsResponse { reassignments }))
    }
}

type Moving<'a> = (&'a str, TopicPartition, &'a Partition);
type StatesByReplica = BTreeMap<(BrokerId, TopicPartition), ReplicaState>;

/// Returns the partitions that are being moved, sorted by name and number.
pub(super) fn moving<'a>(image: &'a Image, wanted: &ListReassignmentsRequest) -> Vec<Moving<'a>> {
    let concerns = |partition: &Partition| {
        let broker = wanted.broker.map(BrokerId);
        broker.is_none_or(|b| partition.adding().contains(&b) || partition.removing().contains(&b))
    };
    let mut found = Vec::new();
    for (name, id) in &image.topic_ids {
        if wanted.topic.as_ref().is_some_and(|topic| topic != name) {
            continue;
        }
        let Some(topic) = image.topic(*id) else { continue };
        for (number, partition) in (0..).zip(topic.partitions.iter()) {
            if partition.reassignment.is_some() && concerns(partition) {
                found.push((name.as_str(), TopicPartition::new(*id, number), partition));
            }
        }
    }
    found
}

impl ReassignmentsService {
    /// Asks the leaders and the added replicas, all brokers at the same time. Those that do not answer are missing from
    /// the result.
    async fn ask(&self, moving: &[Moving<'_>]) -> StatesByReplica {
        let mut by_broker = BTreeMap::<BrokerId, Vec<TopicPartition>>::new();
        for (_, id, partition) in moving {
            for broker in partition.adding().iter().chain(&partition.leader) {
                by_broker.entry(*broker).or_default().push(*id);
            }
        }
        let asked = by_broker.into_iter().map(|(broker, ids)| (broker, self.parts.replicas.ask(broker, ids)));
        let mut told = StatesByReplica::new();
        for (broker, states) in join_each(asked).await {
            told.extend(states.unwrap_or_default().into_iter().map(|state| ((broker, state.partition), state)));
        }
        told
    }
}

/// Returns the reason why a move cannot go on. It names no partition, so that equal reasons can be told once.
fn obstacle(image: &Image, topic: &str, id: TopicPartition, partition: &Partition) -> Option<String> {
    if image.awaits_bucket_check(id) {
        if matches!(image.tiers.bucket.ownership, Ownership::Lost { .. }) {
            return Some(format!(
                "this cluster has lost its bucket, so a replica that leaves may have the last copy of records. Cancel \
                 the move, take the bucket back with `highwater tier claim`, or go on without it after \
                 `highwater tier disable {topic}`"
            ));
        }
        return Some(
            "the leader must first read the older records in the bucket. If that lasts, run `highwater tier status`"
                .into(),
        );
    }
    let down = |brokers: &[BrokerId]| Vec::from_iter(brokers.iter().copied().filter(|id| !image.is_alive(*id)));
    let elect = format!("`highwater topic elect {topic} --unclean` goes on without the missing records");
    if partition.leader.is_none() {
        let holders = partition.isr.iter().chain(&partition.elr).copied();
        let is_lost =
            |id: &BrokerId| image.last_recovery().is_some_and(|last| last.lost.iter().any(|it| it.id == id.0));
        let holders = Vec::from_iter(holders.filter(|id| !(is_lost(id) && image.is_registered_before_recovery(*id))));
        return Some(match holders.is_empty() {
            true => format!("there is no leader to copy from, and no replica is known to have all records. {elect}"),
            false => format!(
                "there is no leader to copy from. Start {}. If that data is lost for good, {elect}",
                named("broker", &holders)
            ),
        });
    }
    // Once the new replicas are in sync, the move waits only for those that stay.
    let has_copied = partition.adding().iter().all(|id| partition.isr.contains(id));
    let awaited = if has_copied { down(&partition.target()) } else { down(partition.adding()) };
    (!awaited.is_empty()).then(|| {
        let brokers = named("broker", &awaited);
        format!("a replica is down. Start {brokers}, or choose other brokers with `highwater topic reassign {topic}`")
    })
}

fn row(
    image: &Image,
    topic: &str,
    id: TopicPartition,
    partition: &Partition,
    told: &StatesByReplica,
) -> proto::Reassignment {
    let leader = partition.leader.and_then(|leader| told.get(&(leader, id))).filter(|state| state.is_leader);
    let left = leader.map(|leader| {
        let mut left = RemainingWork::default();
        for broker in partition.adding() {
            left.add(leader, told.get(&(*broker, id)));
        }
        left
    });
    proto::Reassignment {
        topic: topic.to_string(),
        partition: id.partition,
        leader: partition.leader.map(|leader| leader.0),
        from: ids(partition.original()),
        to: ids(&partition.target()),
        adding: ids(partition.adding()),
        removing: ids(partition.removing()),
        isr: ids(&partition.isr),
        bytes_total: left.map(|left| left.bytes_total),
        bytes_left: left.map(|left| left.bytes_left),
        records_left: left.map(|left| left.records_left),
        obstacle: obstacle(image, topic, id, partition),
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct RemainingWork {
    bytes_total: i64,
    bytes_left: i64,
    records_left: i64,
}

impl RemainingWork {
    /// Adds the work left for one replica. One that holds all records has none left, even if its segments have other
    /// sizes than the leader's.
    fn add(&mut self, leader: &ReplicaState, replica: Option<&ReplicaState>) {
        let bytes = |size: u64| i64::try_from(size).unwrap_or(i64::MAX);
        let total = bytes(leader.size_bytes);
        let (end, held) = replica.map_or((leader.log_start, 0), |r| (r.log_end, bytes(r.size_bytes)));
        let records = leader.log_end.0.saturating_sub(end.0.max(leader.log_start.0)).max(0);
        self.bytes_total = self.bytes_total.saturating_add(total);
        self.records_left = self.records_left.saturating_add(records);
        if records > 0 {
            self.bytes_left = self.bytes_left.saturating_add(total.saturating_sub(held).max(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(start: i64, end: i64, size_bytes: u64) -> ReplicaState {
        ReplicaState {
            partition: TopicPartition::new(TopicId::default(), 0),
            is_leader: false,
            leader_epoch: LeaderEpoch(1),
            last_epoch: LeaderEpoch(1),
            log_start: Offset(start),
            log_end: Offset(end),
            durable_end: Offset(end),
            high_watermark: Offset(end),
            size_bytes,
            followers: Vec::new(),
        }
    }

    #[test]
    fn remaining_work_is_counted_from_the_leaders_log_start() {
        let left = |replica: Option<ReplicaState>| {
            let mut left = RemainingWork::default();
            left.add(&state(100, 1_100, 10_000), replica.as_ref());
            (left.bytes_left, left.records_left)
        };
        assert_eq!(left(None), (10_000, 1_000), "a replica that does not answer counts as empty");
        assert_eq!(left(Some(state(0, 0, 0))), (10_000, 1_000));
        assert_eq!(left(Some(state(100, 600, 4_000))), (6_000, 500));
        assert_eq!(left(Some(state(100, 1_100, 9_000))), (0, 0), "all records, in smaller segments");
        assert_eq!(left(Some(state(100, 1_099, 12_000))), (1, 1), "while a record is missing, some bytes are left");
    }
}
