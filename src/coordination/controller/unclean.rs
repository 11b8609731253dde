//! Unclean elections, the last resort: the replica with the longest log leads, although it is in neither the ISR nor
//! the ELR (replication.md, rule 10).
//!
//! ```text
//! no leader, and the topic allows it ─→ ask every live replica for (last epoch, end) ─→ the largest leads
//! ```

use super::replica_states::ReplicaState;
use highwater_config::topic::UNCLEAN_LEADER_ELECTION;
use highwater_ids::*;
use highwater_metadata::command::{Election, ElectionReason, MetadataError};
use highwater_metadata::history::DoubtfulTail;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition;
use highwater_metadata::intent::IntentError;
use highwater_metadata::share_state::key_of;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Time after which a partition that still has no leader is checked again.
const RETRY: Duration = Duration::from_secs(1);
/// Time that the brokers of a partition have to come back. Most leaderless partitions recover by themselves.
const RETURN_WAIT: Duration = Duration::from_secs(1);
/// Partitions checked in one tick.
const PARTITIONS_PER_TICK: usize = 100;

/// The partitions without a leader, and when to check each again. Follows the image by its changes.
#[derive(Default)]
pub(crate) struct Leaderless {
    waiting: BTreeMap<TopicPartition, Instant>,
}

impl Leaderless {
    pub(crate) fn rebuild(&mut self, image: &Image, now: Instant) {
        self.waiting.clear();
        for (topic, state) in &image.topics {
            for (number, partition) in (0..).zip(state.partitions.iter()) {
                if partition.leader.is_none() {
                    self.waiting.insert(TopicPartition::new(*topic, number), now + RETURN_WAIT);
                }
            }
        }
    }

    pub(crate) fn observe(&mut self, image: &Image, changed: impl IntoIterator<Item = TopicPartition>, now: Instant) {
        for id in changed {
            if image.partition(id).is_some_and(|p| p.leader.is_none()) {
                self.waiting.entry(id).or_insert(now + RETURN_WAIT);
            } else {
                self.waiting.remove(&id);
            }
        }
    }

    /// Returns the partitions that need an unclean election now: their topic allows it, and a replica is alive.
    pub(crate) fn due(&mut self, image: &Image, now: Instant) -> Vec<TopicPartition> {
        let mut due = Vec::new();
        self.waiting.retain(|id, at| {
            let Some(partition) = image.partition(*id).filter(|p| p.leader.is_none()) else { return false };
            if *at <= now && due.len() < PARTITIONS_PER_TICK {
                *at = now + RETRY;
                if is_allowed(image, id.topic) && !live(image, partition).is_empty() {
                    due.push(*id);
                }
            }
            true
        });
        due
    }
}

/// Reads the config of the topic, or else the default of all brokers.
fn is_allowed(image: &Image, topic: TopicId) -> bool {
    let name = image.topic(topic).map_or("", |topic| topic.name.as_str());
    image.configs.is_on(name, UNCLEAN_LEADER_ELECTION)
}

fn live(image: &Image, partition: &Partition) -> Vec<BrokerId> {
    partition.replicas.iter().copied().filter(|b| image.is_active(*b)).collect()
}

/// Returns the replicas to ask, or an error if the partition needs no unclean election or has no live replica.
pub(crate) fn replicas_to_ask(image: &Image, id: TopicPartition) -> Result<Vec<BrokerId>, IntentError> {
    let partition = image.partition(id).ok_or(MetadataError::UnknownPartition)?;
    if partition.leader.is_some() {
        return Err(IntentError::ElectionNotNeeded);
    }
    let live = live(image, partition);
    if live.is_empty() {
        return Err(IntentError::EligibleLeadersNotAvailable("no replica of the partition is alive".into()));
    }
    Ok(live)
}

/// Chooses the leader by the answers of the replicas in `asked`. All of them must have answered, because a missing one
/// may hold the longest log.
pub(crate) fn choose(
    image: &Image,
    id: TopicPartition,
    asked: &[BrokerId],
    told: &BTreeMap<BrokerId, ReplicaState>,
) -> Result<Election, IntentError> {
    let partition = image.partition(id).ok_or(MetadataError::UnknownPartition)?;
    let mut best: Option<(BrokerId, (LeaderEpoch, Offset))> = None;
    for broker in asked {
        let Some(state) = told.get(broker) else {
            return Err(IntentError::EligibleLeadersNotAvailable(format!(
                "broker {broker} is alive but did not report the end of its log; retry"
            )));
        };
        let length = (state.last_epoch, state.log_end);
        // The first of equals wins, because `asked` is in the order of preference.
        if !state.is_offline() && best.is_none_or(|(_, longest)| length > longest) {
            best = Some((*broker, length));
        }
    }
    let (leader, (last_epoch, end)) = best.ok_or_else(|| {
        IntentError::EligibleLeadersNotAvailable("every live replica lies in a log folder that is offline".into())
    })?;
    let topic = image.topic(id.topic).map_or("", |topic| topic.name.as_str());
    logging::error!(
        topic,
        partition = id.partition,
        %leader,
        %last_epoch,
        %end,
        last_in_sync = ?partition.isr,
        eligible = ?partition.elr,
        "UNCLEAN ELECTION: no replica that held everything is alive. If the election succeeds, acknowledged records \
         above {end} (epoch {last_epoch}) are lost, and what the absent replicas hold beyond it is truncated when they \
         return"
    );
    let partition_epoch = partition.partition_epoch;
    Ok(Election { partition: id, partition_epoch, leader, reason: ElectionReason::Unclean })
}

/// Returns the tail that must be stored before `election`, if a later leader may have replaced the end of the elected
/// log. The new leader's own report would name that end, because its high watermark rises to it at once.
pub(crate) fn doubtful_tail(
    image: &Image,
    election: &Election,
    told: &BTreeMap<BrokerId, Vec<ReplicaState>>,
) -> Option<DoubtfulTail> {
    let (id, epoch) = (election.partition, image.partition(election.partition)?.leader_epoch);
    let state = told.get(&election.leader)?.iter().find(|state| state.partition == id)?;
    (state.high_watermark < state.log_end && image.may_have_replaced(id, state.last_epoch)).then(|| DoubtfulTail {
        partition: Some(key_of(id)),
        broker: election.leader.0,
        fork_epoch: epoch.next().0,
        end: state.high_watermark.0,
        last_epoch: state.last_epoch.0,
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::{edit, image_with, topic};
    use super::*;
    use highwater_metadata::command::{Command, ConfigChange, ConfigResource};

    fn state(id: TopicPartition, last_epoch: i32, end: i64) -> ReplicaState {
        ReplicaState {
            partition: id,
            is_leader: false,
            leader_epoch: LeaderEpoch(9),
            last_epoch: LeaderEpoch(last_epoch),
            log_start: Offset(0),
            log_end: Offset(end),
            durable_end: Offset(end),
            high_watermark: Offset(0),
            size_bytes: 0,
            followers: Vec::new(),
        }
    }

    /// Partition 0 of `t` on brokers 1, 2 and 3. Broker 3 was the last one in sync, and is gone.
    fn orphaned() -> (Image, TopicPartition) {
        let mut image = image_with(&[1, 2, 3]);
        let id = TopicPartition::new(topic(&mut image, "t", 1, &[&[1, 2, 3]]), 0);
        image.brokers.get_mut(&BrokerId(3)).unwrap().fenced = true;
        edit(&mut image, id, |p| (p.isr, p.leader) = (vec![BrokerId(3)], None));
        (image, id)
    }

    #[test]
    fn the_later_epoch_wins_over_the_higher_offset_and_everyone_alive_is_heard() {
        let (image, id) = orphaned();
        let asked = replicas_to_ask(&image, id).unwrap();
        assert_eq!(asked, [BrokerId(1), BrokerId(2)]);
        let mut told = BTreeMap::from([(BrokerId(1), state(id, 4, 900))]);
        assert!(matches!(
            choose(&image, id, &asked, &told),
            Err(IntentError::EligibleLeadersNotAvailable(why)) if why.contains("broker 2")
        ));
        told.insert(BrokerId(2), state(id, 5, 100));
        assert_eq!(choose(&image, id, &asked, &told).unwrap().leader, BrokerId(2));
        told.insert(BrokerId(1), state(id, 5, 100));
        assert_eq!(choose(&image, id, &asked, &told).unwrap().leader, BrokerId(1), "preference breaks the tie");
        told.insert(BrokerId(1), ReplicaState::offline(id));
        assert_eq!(choose(&image, id, &asked, &told).unwrap().leader, BrokerId(2));
        told.insert(BrokerId(2), ReplicaState::offline(id));
        assert!(choose(&image, id, &asked, &told).is_err(), "a replica on a failed disk cannot lead");
    }

    #[test]
    fn only_where_the_topic_allows_it_and_only_without_a_leader() {
        let (mut image, id) = orphaned();
        let start = highwater_platform::clock::now();
        let mut leaderless = Leaderless::default();
        leaderless.rebuild(&image, start);
        assert!(leaderless.due(&image, start + RETURN_WAIT).is_empty(), "not allowed by default");
        let set = [(UNCLEAN_LEADER_ELECTION.to_string(), Some("true".to_string()))].into();
        let change = ConfigChange { resource: ConfigResource::Topic("t".into()), set };
        image.apply(RaftIndex(20), &Command::SetConfigs { changes: vec![change] });
        let later = start + RETURN_WAIT + RETRY;
        assert_eq!(leaderless.due(&image, later), [id]);
        assert!(leaderless.due(&image, later).is_empty(), "not asked twice at once");
        edit(&mut image, id, |p| p.leader = Some(BrokerId(1)));
        leaderless.observe(&image, [id], later);
        assert!(leaderless.due(&image, later + RETRY * 2).is_empty());
        assert_eq!(replicas_to_ask(&image, id), Err(IntentError::ElectionNotNeeded));
    }

    #[test]
    fn without_a_live_replica_there_is_no_unclean_election() {
        let (mut image, id) = orphaned();
        for broker in [1, 2] {
            image.brokers.get_mut(&BrokerId(broker)).unwrap().fenced = true;
        }
        assert!(matches!(replicas_to_ask(&image, id), Err(IntentError::EligibleLeadersNotAvailable(_))));
    }
}
