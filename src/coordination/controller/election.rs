//! Returns leadership to the preferred replica once that has been in sync for a while, a few partitions at a time
//! (replication.md, rule 16). Also moves leaders off a broker that shuts down or is drained, where that was not
//! possible at once, and off a replica with a handicap.

use super::fitness::ClusterHandicaps;
use super::replica_states::ReplicaState;
use highwater_ids::*;
use highwater_metadata::command::{Election, ElectionReason, MetadataError};
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::handicap::Handicap;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition;
use highwater_metadata::intent::IntentError;
use highwater_metadata::levels::Feature;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Time for which the preferred replica must have been in sync. Without it a broker that flaps would take its leaders
/// along each time.
const STABLE: Duration = Duration::from_secs(5);
/// The same for a partition of the offsets topic. A new coordinator makes some clients rejoin their groups, and moving
/// it gains little. Kafka checks for leaders to hand back at the same interval.
const STABLE_COORDINATOR: Duration = Duration::from_secs(300);
/// Time before a leader with a handicap hands over. Its followers catch up meanwhile, and report their own handicaps.
const HANDICAP_LASTS: Duration = Duration::from_secs(1);
/// Elections in one tick, so that only the clients of a few partitions look for their new leader at a time.
const ELECTIONS_PER_TICK: usize = 10;
/// If many partitions wait, one in so many moves in a tick. Each tick makes followers open their fetch sessions anew,
/// so thousands of leaders must not take minutes.
const WAITING_PER_ELECTION: usize = 10;
const ELECTIONS_PER_TICK_MAX: usize = 500;
/// Interval at which [`PreferredElections::due`] is called.
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// The partitions that another replica should lead, and since when. Bound: the partitions of the image.
///
/// Follows the image by its changes, so a tick costs nothing while no partition waits.
#[derive(Default)]
pub(crate) struct PreferredElections {
    waiting: BTreeMap<TopicPartition, Instant>,
    rules: Rules,
}

#[derive(Default)]
struct Rules {
    handicaps: ClusterHandicaps,
    /// `auto.leader.rebalance.enable` is off, so only leaders that should not stay are replaced.
    ignores_preference: bool,
}

impl PreferredElections {
    pub(crate) fn new(hands_back: bool) -> PreferredElections {
        let rules = Rules { ignores_preference: !hands_back, ..Rules::default() };
        PreferredElections { waiting: BTreeMap::new(), rules }
    }

    pub(crate) fn set_handicaps(&mut self, handicaps: ClusterHandicaps, image: &Image, now: Instant) {
        if handicaps != self.rules.handicaps {
            self.rules.handicaps = handicaps;
            self.rebuild(image, now);
        }
    }

    /// Checks every partition: after this node became the controller, and after a snapshot.
    pub(crate) fn rebuild(&mut self, image: &Image, now: Instant) {
        let before = std::mem::take(&mut self.waiting);
        for (topic, value) in &image.topics {
            for (number, partition) in value.partitions.iter().enumerate() {
                let id = TopicPartition::new(*topic, i32::try_from(number).unwrap_or(i32::MAX));
                if better_leader(image, &self.rules, id, partition).is_some() {
                    self.waiting.insert(id, before.get(&id).copied().unwrap_or(now));
                }
            }
        }
    }

    /// Checks the partitions that changed.
    pub(crate) fn observe(&mut self, image: &Image, changed: impl IntoIterator<Item = TopicPartition>, now: Instant) {
        for id in changed {
            if image.partition(id).is_some_and(|p| better_leader(image, &self.rules, id, p).is_some()) {
                self.waiting.entry(id).or_insert(now);
            } else {
                self.waiting.remove(&id);
            }
        }
    }

    /// Returns the elections to propose now. A partition whose election is refused waits for the full time again.
    pub(crate) fn due(&mut self, image: &Image, now: Instant) -> Vec<Election> {
        let mut elections = Vec::new();
        let most = (self.waiting.len() / WAITING_PER_ELECTION).clamp(ELECTIONS_PER_TICK, ELECTIONS_PER_TICK_MAX);
        self.waiting.retain(|id, since| {
            let Some((partition, (leader, reason))) =
                image.partition(*id).and_then(|p| Some((p, better_leader(image, &self.rules, *id, p)?)))
            else {
                return false;
            };
            let coordinates = image.topic(id.topic).is_some_and(|topic| &*topic.name == OFFSETS_TOPIC);
            // Each partition of a slow leader holds producers up, and the verdict has taken its time already.
            let is_urgent = reason == ElectionReason::Drained
                && partition.leader.is_some_and(|old| self.rules.handicaps.of(old, *id) == Some(Handicap::Slow));
            let stable = match reason {
                _ if is_urgent => TICK,
                ElectionReason::Preferred if coordinates => STABLE_COORDINATOR,
                ElectionReason::Preferred => STABLE,
                ElectionReason::Drained if partition.leader.is_some_and(|old| !image.is_draining(old)) => {
                    HANDICAP_LASTS
                }
                _ => Duration::ZERO,
            };
            let settled = now.saturating_duration_since(*since) >= stable;
            if settled && elections.len() < if is_urgent { ELECTIONS_PER_TICK_MAX } else { most } {
                elections.push(Election { partition: *id, partition_epoch: partition.partition_epoch, leader, reason });
                *since = now;
            }
            true
        });
        elections
    }
}

/// Returns the replica that should lead instead of the current leader, if there is one.
fn better_leader(
    image: &Image,
    rules: &Rules,
    id: TopicPartition,
    partition: &Partition,
) -> Option<(BrokerId, ElectionReason)> {
    let leader = partition.leader?;
    let may_lead = |broker: &BrokerId| may_lead(image, partition, *broker);
    if image.brokers.get(&leader).is_some_and(|b| b.shutting_down) {
        let mut others = partition.replicas.iter().filter(|id| **id != leader && partition.isr.contains(id));
        // The same choice as in `apply`: a drained broker is better than no leader, and the current leader is about to
        // stop.
        let next_leader = others.clone().find(|id| may_lead(id)).or_else(|| others.find(|id| image.is_active(**id)))?;
        return Some((*next_leader, ElectionReason::Shutdown));
    }
    let handicap = |broker: &BrokerId| rules.handicaps.of(*broker, id);
    let fittest = partition.replicas.iter().copied().filter(|id| *id != leader && may_lead(id)).min_by_key(handicap);
    let refuses = |broker: &BrokerId| handicap(broker) == Some(Handicap::RefusesWrites);
    if refuses(&leader) && fittest.as_ref().is_none_or(refuses) && image.allows(Feature::DrainedLeaders) {
        let drained = partition.isr.iter().find(|broker| image.is_active(**broker) && !refuses(broker));
        if let Some(drained) = drained {
            return Some((*drained, ElectionReason::Drained));
        }
    }
    let fittest = fittest?;
    // A drained leader stays only while no other replica can serve.
    if image.is_draining(leader) {
        return (handicap(&fittest) < Some(Handicap::RefusesWrites)).then_some((fittest, ElectionReason::Drained));
    }
    // A handicap counts as a drain, because older releases could not read another reason in the metadata log.
    if handicap(&leader) > handicap(&fittest).max(Some(Handicap::Recovering)) {
        return Some((fittest, ElectionReason::Drained));
    }
    let preferred = partition.replicas.first().filter(|_| !rules.ignores_preference)?;
    (*preferred != leader && may_lead(preferred) && handicap(preferred) <= handicap(&leader))
        .then_some((*preferred, ElectionReason::Preferred))
}

fn may_lead(image: &Image, partition: &Partition, broker: BrokerId) -> bool {
    partition.isr.contains(&broker) && image.brokers.get(&broker).is_some_and(|b| b.takes_replicas())
}

/// Refuses to drain a broker if one of its partitions would get a leader that refuses records.
///
/// A broker with a bad disk of its own is drained all the same, or two such brokers would block each other. It then
/// takes those leaderships back.
pub(crate) fn check_drain(image: &Image, handicaps: &ClusterHandicaps, broker: BrokerId) -> Result<(), IntentError> {
    if handicaps.has_bad_disk(broker) && image.allows(Feature::DrainedLeaders) {
        return Ok(());
    }
    for id in image.partitions_on(broker).filter(|_| !image.is_draining(broker)) {
        let Some((topic, partition)) = image.topic(id.topic).zip(image.partition(id)) else { continue };
        let refuses = |replica: &BrokerId| handicaps.of(*replica, id) == Some(Handicap::RefusesWrites);
        let others = partition.replicas.iter().copied().filter(|b| *b != broker && may_lead(image, partition, *b));
        let Some(next) = others.min_by_key(refuses).filter(refuses) else { continue };
        if partition.leader == Some(broker) && !refuses(&broker) {
            return Err(IntentError::NotRemovable(format!(
                "broker {broker} cannot be drained: {}-{} would be led by broker {next}, which {}; repair or remove \
                 broker {next} first",
                topic.name,
                id.partition,
                Handicap::RefusesWrites.words()
            )));
        }
    }
    Ok(())
}

/// Refuses an operator's election that the controller would undo a second later.
pub(crate) fn unless_unfit(
    image: &Image,
    handicaps: &ClusterHandicaps,
    election: Election,
) -> Result<Election, IntentError> {
    let (id, new) = (election.partition, election.leader);
    let Some(old) = image.partition(id).and_then(|partition| partition.leader) else { return Ok(election) };
    match handicaps.of(new, id).filter(|own| Some(*own) > handicaps.of(old, id).max(Some(Handicap::Recovering))) {
        Some(own) => Err(IntentError::PreferredLeaderNotAvailable(format!("broker {new} {}", own.words()))),
        None => Ok(election),
    }
}

/// Bytes that the preferred replica may lack when it is elected (rule 16). An in-sync replica may still be behind, and
/// producers would wait while the new leader fetches the rest. This is about one flush of a busy partition, and is
/// fetched in a tenth of a second.
pub(crate) const LAG_BYTES_MAX: u64 = 8 << 20;

/// Tells whether the preferred replica lacks few enough bytes, as reported by the current leader. False if the leader
/// did not answer, or answered in another epoch.
pub(crate) fn is_caught_up(image: &Image, election: &Election, leaders: &[ReplicaState]) -> bool {
    let Some(partition) = image.partition(election.partition) else { return false };
    let Some(state) = leaders.iter().find(|state| state.partition == election.partition && state.is_leader) else {
        return false;
    };
    let lag = state.followers.iter().find(|follower| follower.broker == election.leader).and_then(|f| f.lag_bytes);
    state.leader_epoch == partition.leader_epoch && lag.is_some_and(|bytes| bytes <= LAG_BYTES_MAX)
}

/// Plans the election that an operator asked for, or returns the reason why it is not possible.
pub(crate) fn plan_preferred(image: &Image, id: TopicPartition) -> Result<Election, IntentError> {
    let partition = image.partition(id).ok_or(MetadataError::UnknownPartition)?;
    let preferred = *partition.replicas.first().ok_or(MetadataError::UnknownPartition)?;
    if partition.leader == Some(preferred) {
        return Err(IntentError::ElectionNotNeeded);
    }
    if !may_lead(image, partition, preferred) {
        return Err(IntentError::PreferredLeaderNotAvailable(format!(
            "broker {preferred} is not in sync, not alive, or being drained"
        )));
    }
    Ok(Election {
        partition: id,
        partition_epoch: partition.partition_epoch,
        leader: preferred,
        reason: ElectionReason::Preferred,
    })
}

#[cfg(test)]
#[path = "election_stories.rs"]
mod stories;

#[cfg(test)]
mod tests {
    use super::super::replica_states::FollowerProgress;
    use super::super::testing::{edit, image_with, topic};
    use super::*;

    #[test]
    fn the_preferred_replica_leads_again_once_it_has_stayed_in_sync() {
        let start = highwater_platform::clock::now();
        let at = |s| start + Duration::from_secs(s);
        let mut image = image_with(&[1, 2]);
        let id = TopicPartition::new(topic(&mut image, "t", 1, &[&[1, 2]]), 0);
        let mut elections = PreferredElections::default();

        // Broker 1 was fenced: 2 leads, 1 is out of sync.
        edit(&mut image, id, |p| (p.leader, p.isr) = (Some(BrokerId(2)), vec![BrokerId(2)]));
        elections.observe(&image, [id], at(0));
        assert!(elections.due(&image, at(60)).is_empty(), "not in sync");

        edit(&mut image, id, |p| p.isr.push(BrokerId(1)));
        elections.observe(&image, [id], at(60));
        assert!(elections.due(&image, at(64)).is_empty(), "not stable yet");

        // Broker 1 flaps, so its time in sync starts again.
        edit(&mut image, id, |p| p.isr.retain(|b| *b == BrokerId(2)));
        elections.observe(&image, [id], at(64));
        edit(&mut image, id, |p| p.isr.push(BrokerId(1)));
        elections.observe(&image, [id], at(64));
        assert!(elections.due(&image, at(66)).is_empty());
        let due = elections.due(&image, at(69));
        assert_eq!(due.len(), 1);
        assert_eq!((due[0].leader, due[0].reason), (BrokerId(1), ElectionReason::Preferred));
        assert!(elections.due(&image, at(70)).is_empty(), "not asked twice at once");

        edit(&mut image, id, |p| p.leader = Some(BrokerId(1)));
        elections.observe(&image, [id], at(70));
        assert!(elections.due(&image, at(99)).is_empty());
    }

    #[test]
    fn coordinators_of_groups_stay_for_long_where_they_are() {
        let now = highwater_platform::clock::now();
        let mut image = image_with(&[1, 2]);
        let id = TopicPartition::new(topic(&mut image, OFFSETS_TOPIC, 1, &[&[1, 2]]), 0);
        edit(&mut image, id, |p| p.leader = Some(BrokerId(2)));
        let mut elections = PreferredElections::default();
        elections.rebuild(&image, now);
        assert!(elections.due(&image, now + STABLE * 2).is_empty());
        assert_eq!(elections.due(&image, now + STABLE_COORDINATOR).len(), 1);
        // A broker that shuts down hands them over at once.
        image.brokers.get_mut(&BrokerId(2)).unwrap().shutting_down = true;
        assert_eq!(elections.due(&image, now)[0].reason, ElectionReason::Shutdown);
    }

    #[test]
    fn a_preferred_replica_is_elected_only_if_the_leader_reports_a_small_lag() {
        let mut image = image_with(&[1, 2]);
        let id = TopicPartition::new(topic(&mut image, "t", 1, &[&[1, 2]]), 0);
        edit(&mut image, id, |p| p.leader = Some(BrokerId(2)));
        let election = plan_preferred(&image, id).unwrap();
        let told = |epoch, lag_bytes| ReplicaState {
            partition: id,
            is_leader: true,
            leader_epoch: LeaderEpoch(epoch),
            last_epoch: LeaderEpoch(epoch),
            log_start: Offset(0),
            log_end: Offset(50_000),
            durable_end: Offset(50_000),
            high_watermark: Offset(40_000),
            size_bytes: 0,
            followers: vec![FollowerProgress { broker: BrokerId(1), end: Some(Offset(40_000)), lag_bytes }],
        };
        assert!(is_caught_up(&image, &election, &[told(1, Some(LAG_BYTES_MAX))]), "however many records that are");
        assert!(!is_caught_up(&image, &election, &[told(1, Some(LAG_BYTES_MAX + 1))]));
        assert!(!is_caught_up(&image, &election, &[told(1, None)]), "not heard of in this epoch");
        assert!(!is_caught_up(&image, &election, &[told(0, Some(0))]), "the answer is of an earlier leader epoch");
        assert!(!is_caught_up(&image, &election, &[]));
    }

    #[test]
    fn a_drained_broker_is_not_preferred_and_does_not_stay() {
        let now = highwater_platform::clock::now();
        let mut image = image_with(&[1, 2]);
        let id = TopicPartition::new(topic(&mut image, "t", 1, &[&[1, 2]]), 0);
        image.brokers.get_mut(&BrokerId(1)).unwrap().draining = true;
        let mut elections = PreferredElections::default();
        elections.rebuild(&image, now);
        let due = elections.due(&image, now);
        assert_eq!((due[0].leader, due[0].reason), (BrokerId(2), ElectionReason::Drained));
        edit(&mut image, id, |p| p.leader = Some(BrokerId(2)));
        elections.observe(&image, [id], now);
        assert!(elections.due(&image, now + STABLE * 2).is_empty(), "a drained broker gets no leadership back");
    }

    #[test]
    fn a_drain_is_refused_only_if_it_would_leave_a_leader_that_refuses_records() {
        use highwater_metadata::handicap::Handicaps;
        let refusing = |brokers: &[i32]| {
            let all = Handicaps { of_all: Some(Handicap::RefusesWrites), ..Handicaps::default() };
            ClusterHandicaps(brokers.iter().map(|broker| (BrokerId(*broker), all.clone().into())).collect())
        };
        let mut image = image_with(&[1, 2, 3]);
        let id = TopicPartition::new(topic(&mut image, "t", 1, &[&[1, 2, 3]]), 0);
        let allows = |image: &Image, broker, bad: &[i32]| check_drain(image, &refusing(bad), BrokerId(broker)).is_ok();
        assert!(allows(&image, 1, &[2]), "broker 3 can lead");
        assert!(!allows(&image, 1, &[2, 3]));
        assert!(allows(&image, 1, &[1, 2, 3]), "the leader is no better");
        assert!(allows(&image, 2, &[1, 3]), "it leads nothing");
        edit(&mut image, id, |p| p.isr.retain(|b| *b != BrokerId(3)));
        assert!(!allows(&image, 1, &[2]));
        image.brokers.get_mut(&BrokerId(1)).unwrap().draining = true;
        assert!(allows(&image, 1, &[2]), "a removal that is under way goes on");
    }

    #[test]
    fn two_brokers_with_one_bad_disk_each_can_be_drained_from_level_six_on() {
        use highwater_metadata::handicap::Handicaps;
        let mut image = image_with(&[1, 2]);
        let id = topic(&mut image, "t", 1, &[&[1, 2], &[2, 1]]);
        let bad = |broker, number| {
            let of_replicas = [(TopicPartition::new(id, number), Handicap::RefusesWrites)].into();
            (BrokerId(broker), Handicaps { of_all: None, of_replicas }.into())
        };
        let handicaps = ClusterHandicaps([bad(1, 1), bad(2, 0)].into());
        for level in [5, 6] {
            image.features.insert(highwater_metadata::levels::LEVEL_FEATURE.into(), level);
            assert_eq!(check_drain(&image, &handicaps, BrokerId(1)).is_ok(), level == 6);
        }
    }

    #[test]
    fn with_any_handicaps_leadership_comes_to_rest_on_an_in_sync_replica_that_is_no_worse() {
        use highwater_metadata::handicap::Handicap::*;
        use highwater_metadata::handicap::Handicaps;
        let all = [None, Some(Recovering), Some(SlowDisk), Some(Crashing), Some(RefusesWrites)];
        for (case, in_sync) in (0..375).flat_map(|case| (1..=3).map(move |count| (case, count))) {
            let of = |broker: BrokerId| all[case / [1, 5, 25][broker.0 as usize - 1] % 5];
            let isr: Vec<BrokerId> = (0..in_sync).map(|at| BrokerId(((case / 125 + at) % 3) as i32 + 1)).collect();
            let mut image = image_with(&[1, 2, 3]);
            let id = TopicPartition::new(topic(&mut image, "t", 1, &[&[1, 2, 3]]), 0);
            let report = |broker| (broker, Handicaps { of_all: of(broker), ..Handicaps::default() }.into());
            let handicaps = ClusterHandicaps((1..=3).map(BrokerId).map(report).collect());
            let (rules, mut leader) = (Rules { handicaps, ignores_preference: false }, isr[0]);
            for moves in 0.. {
                edit(&mut image, id, |p| (p.leader, p.isr) = (Some(leader), isr.clone()));
                let Some((next, _)) = better_leader(&image, &rules, id, image.partition(id).unwrap()) else { break };
                assert!(moves < 1 && isr.contains(&next) && of(next) <= of(leader), "case {case} with {isr:?}");
                leader = next;
            }
            assert!(isr.iter().all(|other| of(leader) <= of(*other).max(Some(Recovering))), "case {case} with {isr:?}");
        }
    }

    #[test]
    fn a_slow_broker_hands_over_quickly_and_gets_nothing_back() {
        use highwater_metadata::handicap::Handicaps;
        let now = highwater_platform::clock::now();
        let mut image = image_with(&[1, 2]);
        let id = topic(&mut image, "t", 1, &vec![&[1, 2][..]; 300]);
        let slow = Handicaps { of_all: Some(Handicap::Slow), ..Handicaps::default() };
        let mut elections = PreferredElections::default();
        elections.set_handicaps(ClusterHandicaps([(BrokerId(1), slow.into())].into()), &image, now);
        assert_eq!(elections.due(&image, now + TICK).len(), 300);
        (0..300).for_each(|n| edit(&mut image, TopicPartition::new(id, n), |p| p.leader = Some(BrokerId(2))));
        assert!(elections.due(&image, now + STABLE * 2).is_empty());
    }

    #[test]
    fn more_leaders_move_at_a_time_if_many_wait() {
        let now = highwater_platform::clock::now();
        let mut image = image_with(&[1, 2]);
        let replicas: Vec<&[i32]> = vec![&[1, 2]; 400];
        let id = topic(&mut image, "t", 1, &replicas);
        for n in 0..400 {
            edit(&mut image, TopicPartition::new(id, n), |p| p.leader = Some(BrokerId(2)));
        }
        let mut elections = PreferredElections::default();
        elections.rebuild(&image, now);
        assert_eq!(elections.due(&image, now + STABLE).len(), 40);
    }

    #[test]
    fn a_few_leaders_move_at_a_time_but_those_of_a_stopping_broker_at_once() {
        let now = highwater_platform::clock::now();
        let mut image = image_with(&[1, 2]);
        let replicas: Vec<&[i32]> = vec![&[1, 2]; 25];
        let id = topic(&mut image, "t", 1, &replicas);
        for n in 0..25 {
            edit(&mut image, TopicPartition::new(id, n), |p| p.leader = Some(BrokerId(2)));
        }
        let mut elections = PreferredElections::default();
        elections.rebuild(&image, now);
        let later = now + STABLE;
        let counts: Vec<_> = (0..4).map(|_| elections.due(&image, later).len()).collect();
        assert_eq!(counts, vec![10, 10, 5, 0]);

        let mut image = image_with(&[1, 2]);
        let id = TopicPartition::new(topic(&mut image, "t", 1, &[&[1, 2]]), 0);
        image.brokers.get_mut(&BrokerId(1)).unwrap().shutting_down = true;
        let mut elections = PreferredElections::default();
        elections.rebuild(&image, now);
        let due = elections.due(&image, now);
        assert_eq!((due[0].leader, due[0].reason), (BrokerId(2), ElectionReason::Shutdown));
        assert_eq!(
            plan_preferred(&image, id),
            Err(IntentError::ElectionNotNeeded),
            "an operator is told it leads already"
        );
    }
}
