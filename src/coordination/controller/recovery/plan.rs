//! Makes the plan of a recovery from the newest metadata and the survivors' logs.

use super::roster::Roster;
use super::verdict::{SurvivingReplica, judge};
use super::{groups, merge, results, topics};
use crate::adoption::logins::{self, LoginConfigs};
use highwater_config::broker::BrokerConfigs;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_ids::*;
use highwater_metadata::command::Command;
use highwater_metadata::encoding::digest;
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::hold::RELEASE_COMMAND;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::levels::{Feature, LEVEL_FEATURE, Level};
use highwater_proto::cluster::{Examination, Member, ReplicaEnds};
use highwater_proto::metadata::recovered_partition::Verdict;
use highwater_proto::metadata::{Node, RecoveredPartition, RecoveredTopic, Recovery};
use highwater_text::words::{counted, named};
use highwater_tier::backup::checkpoint::supplement::{self, SavedConfigs};
use highwater_tier::backup::recovery::BucketView;
use std::collections::BTreeMap;

/// The facts that a plan rests on.
pub struct PlanFacts {
    pub roster: Roster,
    /// The source's image, with its whole log applied.
    pub image: Image,
    pub last_contact_ms: Option<i64>,
    /// Those of all survivors, with their replicas.
    pub examinations: Vec<Examination>,
    pub bucket: BucketView,
    /// The level to which the recovery raises a lower one.
    pub level: Level,
    /// The configs of the source's file.
    pub file: BrokerConfigs,
}

pub struct Plan {
    /// Lacks the id, the time and the base of the producer ids.
    pub recovery: Recovery,
    /// The image that [`Image::recover`] goes on from.
    pub image: Image,
}

/// The logs of one surviving broker.
struct BrokerLogs {
    file: Option<SavedConfigs>,
    has_lost_page_cache: bool,
    replicas: BTreeMap<TopicPartition, ReplicaEnds>,
}

/// Costs O(image).
pub fn make(facts: PlanFacts) -> Plan {
    let PlanFacts { roster, mut image, last_contact_ms, examinations, bucket, level, file } = facts;
    let logs: BTreeMap<BrokerId, BrokerLogs> = examinations.iter().filter_map(|it| broker_logs(&image, it)).collect();
    let checkpoint = bucket.newest_number();
    let (before, files) = (image.clone(), logs.iter().map(|(id, logs)| (*id, logs.file.clone())).collect());
    image.apply(image.index, &Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level: level.0 });
    let mut warnings = merge::merge(&mut image, &bucket, files);
    topics::seal_promoted(&mut image, &before, |id| committed_end(&before, &logs, id));
    // The checkpoint with which a restore took the bucket has the offsets of another cluster.
    let saved = bucket.saved().filter(|saved| saved.checkpoint.contents.cluster == image.cluster_id);
    let saved = saved.filter(|_| image.allows(Feature::Hold));
    if let Some(saved) = saved {
        groups::add_offsets_topic(&mut image, saved, &file, &Vec::from_iter(logs.keys().copied()));
    }
    let topics =
        image.topics.values().map(|topic| (topic.id.to_string(), judge_topic(&before, &image, topic, &logs))).collect();
    let node = |member: &Member| Node {
        id: member.node_id,
        directory_id: member.directory_id.clone(),
        address: member.address.clone(),
    };
    let mut recovery = Recovery {
        source: roster.source.node_id,
        survivors: roster.survivors.iter().map(node).collect(),
        lost: roster.lost.iter().map(node).collect(),
        last_contact_ms,
        topics,
        ..Recovery::default()
    };
    doubt_tails(&mut image, &recovery, &logs);
    warnings.splice(0..0, consequences(&image, &recovery, &logs, bucket.unseen_at_ms().is_some()));
    let log_on = |broker: BrokerId, id: TopicPartition| logs.get(&broker)?.replicas.get(&id).copied();
    let short = saved.map(|saved| results::short_topics(&image, &recovery, saved, log_on)).unwrap_or_default();
    warnings.extend(groups::adopt_offsets(&mut image, &recovery, saved, short));
    warnings.extend(groups::lost_results(&image, &recovery).into_iter().chain(groups::returned(&before, saved)));
    warnings.extend(groups::lost_letters(&image, &recovery).into_iter().chain(groups::lost_changelogs(&recovery)));
    warnings.extend(changed_access(&before, &image, &file, &logs));
    warnings.extend(level_and_hold(before.level(), image.level(), &examinations));
    recovery.warnings = warnings;
    recovery.token = token(&image, &recovery, &roster, checkpoint);
    Plan { recovery, image }
}

/// Returns `None` unless the node is a broker whose replicas the image knows.
fn broker_logs(image: &Image, examination: &Examination) -> Option<(BrokerId, BrokerLogs)> {
    let node = examination.node.as_ref()?;
    let broker = BrokerId(node.node_id);
    let registered = &image.brokers.get(&broker)?.registration;
    let has_rebooted = registered.boot_id != examination.boot_id && !examination.clean_stop;
    let replicas = examination.topics.iter().filter_map(|topic| Some((TopicId(topic.topic_id.parse().ok()?), topic)));
    let replicas = replicas.flat_map(|(id, topic)| {
        topic.replicas.iter().map(move |ends| (TopicPartition::new(id, ends.partition), *ends))
    });
    let has_lost_page_cache = has_rebooted && !image.is_registered_before_recovery(broker);
    let file = examination.saved_configs.clone().map(|saved| saved.values.into_iter().collect());
    (registered.directory.to_string() == node.directory_id)
        .then(|| (broker, BrokerLogs { file, has_lost_page_cache, replicas: replicas.collect() }))
}

/// Returns the end of the records that the survivors know to be committed.
fn committed_end(image: &Image, logs: &BTreeMap<BrokerId, BrokerLogs>, id: TopicPartition) -> Offset {
    let ends = logs.values().filter_map(|logs| logs.replicas.get(&id)).map(|it| Offset(it.high_watermark.min(it.end)));
    ends.fold(image.tiers.partitions.get(&id).map_or(Offset::ZERO, |tiered| tiered.covered_end()), Offset::max)
}

/// The survivors wrote their logs by the configs of the image `before`, and the lost nodes by those of both images.
fn judge_topic(before: &Image, image: &Image, topic: &Topic, logs: &BTreeMap<BrokerId, BrokerLogs>) -> RecoveredTopic {
    let is_page_cache = before.configs.is_page_cache(&topic.name);
    let partitions = (0..).zip(&topic.partitions).map(|(number, partition)| {
        let id = TopicPartition::new(topic.id, number);
        let surviving = partition.replicas.iter().filter_map(|broker| {
            let logs = logs.get(broker)?;
            // A broker that has not made the log yet has acknowledged no record.
            let ends = logs.replicas.get(&id).copied().unwrap_or(ReplicaEnds { last_epoch: -1, ..Default::default() });
            let has_lost_page_cache = is_page_cache && logs.has_lost_page_cache;
            (!ends.is_missing).then_some(SurvivingReplica { broker: *broker, ends, has_lost_page_cache })
        });
        let tiered_end = image.tiers.partitions.get(&id).map_or(0, |tiered| tiered.covered_end().0);
        let [old, new] = [before, image].map(|it| it.effective_min_isr(&topic.name, partition.counted_replicas()));
        let judged = judge(partition, old.min(new), tiered_end, &Vec::from_iter(surviving));
        // The lost nodes may have ended the tiering, after the survivor had left its older records to the bucket.
        let log = judged.leader.and_then(|leader| logs.get(&BrokerId(leader))?.replicas.get(&id));
        let uploaded = before.tiers.partitions.get(&id).filter(|it| it.has_records() && it.end().0 > tiered_end);
        let gap = uploaded.map(|it| it.start.0.max(tiered_end)).filter(|from| log.is_some_and(|log| log.start > *from));
        let cut = log.and_then(|log| missed_cut(before, image, id, Offset(log.end))).map(|cut| cut.0.max(tiered_end));
        let behind = (judged.verdict() == Verdict::MayBeMissing).then_some(judged.missing_from);
        match [gap, cut, behind].into_iter().flatten().min() {
            Some(missing_from) => RecoveredPartition { verdict: Verdict::MayBeMissing.into(), missing_from, ..judged },
            None => judged,
        }
    });
    RecoveredTopic { name: topic.name.clone(), partitions: partitions.collect() }
}

/// Sets groups back to the high watermark of each chosen log whose further records a later leader may have replaced.
fn doubt_tails(image: &mut Image, recovery: &Recovery, logs: &BTreeMap<BrokerId, BrokerLogs>) {
    for topic in Vec::from_iter(image.topics.keys().copied()) {
        let judged = recovery.topics.get(&topic.to_string()).into_iter().flat_map(|topic| &topic.partitions);
        for (number, judged) in (0..).zip(judged).filter(|(_, judged)| judged.verdict() != Verdict::Complete) {
            let id = TopicPartition::new(topic, number);
            let log = judged.leader.and_then(|leader| logs.get(&BrokerId(leader))?.replicas.get(&id));
            let log = log.filter(|log| log.high_watermark < log.end);
            if let Some(log) = log.filter(|log| image.may_have_replaced(id, LeaderEpoch(log.last_epoch))) {
                image.doubt_recovered_tail(id, LeaderEpoch(log.last_epoch), Offset(log.high_watermark));
            }
        }
    }
}

/// Returns the offset from which the lost nodes have replaced the records of a surviving log that ends at `end`.
///
/// The log's own last epoch cannot tell which forks it has missed, because a mirror has the epochs of its source.
fn missed_cut(before: &Image, image: &Image, partition: TopicPartition, end: Offset) -> Option<Offset> {
    let cut = image.continued(Position { partition, epoch: before.partition(partition)?.leader_epoch, offset: end });
    (cut < end).then_some(cut)
}

/// Returns what the operator must know besides the verdicts.
fn consequences(
    image: &Image,
    recovery: &Recovery,
    logs: &BTreeMap<BrokerId, BrokerLogs>,
    has_newer_checkpoint: bool,
) -> Vec<String> {
    let newest = if has_newer_checkpoint { "the newest checkpoint" } else { "the last contact" };
    let mut warnings = vec![format!(
        "Changes of the metadata after {newest} are undone. Check recent topics, deletions, configs, users and ACLs."
    )];
    // A first reversal leaves no trace in an older image, so every plan says this.
    warnings.push(format!(
        "If another site has taken over since {newest}, keep producers away until you have run `highwater mirror \
         reverse`. If you have run it with --cut-tail since then, the tail may be back, and records may be \
         missing from the cut on."
    ));
    if !image.schemas.is_empty() {
        warnings.push(
            "Schemas that were registered after the last contact may be lost, and records with their ids cannot be \
             decoded then. No new schema gets one of these ids."
                .into(),
        );
    }
    if image.topic_by_name(TRANSACTIONS_TOPIC).is_some() {
        warnings.push(
            "Open transactions are aborted. One that was committed after the last contact may be there only in part."
                .into(),
        );
    }
    let partitions =
        image.topics.values().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
    let read_only = partitions.filter(|(topic, partition)| {
        let surviving = partition.original().iter().filter(|broker| logs.contains_key(broker)).count();
        (1..image.effective_min_isr(&topic.name, partition.original().len())).contains(&surviving)
    });
    if let count @ 1.. = read_only.count() {
        warnings.push(format!(
            "Writes with acks=all to {} wait for the minimum ISR, and so may the commits of groups. Start the lost nodes \
             with empty data directories.",
            counted(count as u64, "partition")
        ));
    }
    if recovery
        .topics
        .values()
        .flat_map(|topic| &topic.partitions)
        .any(|partition| partition.verdict() == Verdict::Lost)
    {
        warnings.push(
            "A lost partition stays offline. Once one of its nodes runs again, `highwater topic elect TOPIC --unclean` \
             opens it."
                .into(),
        );
    }
    warnings
}

/// Says how the recovery may widen somebody's access. No survivor knows of a change that it has missed.
fn changed_access(
    before: &Image,
    image: &Image,
    file: &BrokerConfigs,
    logs: &BTreeMap<BrokerId, BrokerLogs>,
) -> Vec<String> {
    let files = || logs.values().filter_map(|logs| logs.file.as_ref());
    let has_acls = file.has_acls() || files().any(|saved| supplement::file_of(saved).has_acls());
    let undone = (has_acls && image.allows(Feature::SignOn)).then(|| {
        format!(
            "ACCESS MAY BE WIDER: a removed permission or role may be back, and a later denial, issuer or \
             {GROUPS_CLAIM} may be missing. Read `highwater acl list` and `highwater broker config list default` \
             before clients return. All sessions in the console end."
        )
    });
    let [old, new] = [before, image].map(|image| LoginConfigs::in_force(image, files()));
    let of_groups = logins::of_groups(image, &old, &new).map(|warning| format!("After the recovery, {warning}."));
    undone.into_iter().chain(of_groups).collect()
}

/// Returns the newest level that all survivors know, or the image's if that is higher.
pub fn recovered_level(image: &Image, examinations: &[Examination]) -> Level {
    examinations.iter().map(newest_level).fold(Level::newest(), Level::min).max(image.level())
}

fn newest_level(examination: &Examination) -> Level {
    examination.newest_level.map_or(Level::OLDEST, Level::of_field)
}

/// Says whether the recovery finalizes an upgrade, and whether it begins a hold.
fn level_and_hold(before: Level, level: Level, examinations: &[Examination]) -> Vec<String> {
    let finalizing = (before < level).then(|| {
        format!(
            "THE RECOVERY FINALIZES AN UPGRADE, from feature level {before} to {level}. Afterwards no node can run a \
             release before {}.",
            level.first_release()
        )
    });
    let hold = if level.has(Feature::Hold) {
        format!(
            "Retention, compaction and all other deletions of older data are then on hold, so disks fill. \
             `{RELEASE_COMMAND}` shows what would go, and ends the hold."
        )
    } else {
        format!(
            "At feature level {level} there is NO HOLD on deletions, so an outdated retention may delete the recovered \
             records at once. NO OFFSETS of groups are adopted from a bucket."
        )
    };
    let older = examinations.iter().filter(|it| !newest_level(it).has(Feature::Hold));
    let older = Vec::from_iter(older.filter_map(|it| it.node.as_ref()).map(|node| node.node_id));
    let advice = (!older.is_empty()).then(|| {
        format!(
            "Start the new binary on {} first, in place of release 0.5, and ask for a new plan.",
            named("node", &older)
        )
    });
    [finalizing, Some(hold), advice].into_iter().flatten().collect()
}

/// Returns a hash of all that the operator agrees to. Offsets are left out, because a surviving leader still takes
/// records without acks.
fn token(image: &Image, recovery: &Recovery, roster: &Roster, checkpoint: Option<u64>) -> String {
    let directories = |nodes: &[Node]| Vec::from_iter(nodes.iter().map(|node| node.directory_id.clone()));
    let nodes = (recovery.source, directories(&recovery.survivors), directories(&recovery.lost), &roster.pending);
    let verdicts = |topic: &RecoveredTopic| Vec::from_iter(topic.partitions.iter().map(|partition| partition.verdict));
    let topics = Vec::from_iter(recovery.topics.iter().map(|(id, topic)| (id, verdicts(topic))));
    format!("{:016x}", digest(&(image.lineage().to_string(), nodes, topics, checkpoint, image.level())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{edit, image_with, topic};
    use highwater_metadata::image::tiers::{TierSummary, TieredPartition};

    #[test]
    fn a_survivor_that_missed_a_cut_is_certain_only_below_it_and_in_the_bucket() {
        let mut before = image_with(&[1, 2, 3]);
        before.features.insert(LEVEL_FEATURE.into(), 6);
        let id = TopicPartition::new(topic(&mut before, "t", 1, &[&[1, 2, 3]]), 0);
        edit(&mut before, id, |it| (it.isr, it.leader_epoch) = (vec![BrokerId(2), BrokerId(3)], LeaderEpoch(3)));
        let replicas = [(id, ReplicaEnds { last_epoch: 2, end: 50, high_watermark: 50, ..Default::default() })].into();
        let logs = BTreeMap::from([(BrokerId(1), BrokerLogs { file: None, has_lost_page_cache: false, replicas })]);
        for (epoch, cut, uploaded, expected) in [(4, 20, 0, 20), (4, 20, 45, 45), (4, 60, 0, 50), (2, 20, 0, 50)] {
            let mut image = before.clone();
            edit(&mut image, id, |it| it.leader_epoch = LeaderEpoch(5));
            image.adopt_forks(&[(id, LeaderEpoch(epoch), Offset(cut)), (id, LeaderEpoch(6), Offset::ZERO)]);
            assert_eq!(Vec::from_iter(image.history.closed_forks()), [(id, LeaderEpoch(epoch), Offset(cut))]);
            let stored = Some(TierSummary { end: Offset(uploaded), ..TierSummary::default() });
            image.tiers.partitions.insert(id, TieredPartition { stored, ..TieredPartition::default() });
            let judged = judge_topic(&before, &image, image.topic(id.topic).unwrap(), &logs);
            assert_eq!(judged.partitions[0].missing_from, expected);
        }
    }

    #[test]
    fn groups_go_back_to_the_high_watermark_of_a_survivor_that_missed_a_leader() {
        // Only a checkpoint may tell of the later leader, so the survivor may still seem to be in sync.
        for (last_epoch, other, expected) in [(2, 3, 30), (2, 1, 30), (3, 3, 50)] {
            let mut image = image_with(&[1, 2, 3]);
            image.features.insert(LEVEL_FEATURE.into(), 6);
            let id = TopicPartition::new(topic(&mut image, "t", 1, &[&[1, 2, 3]]), 0);
            edit(&mut image, id, |it| (it.isr, it.leader) = (vec![BrokerId(2), BrokerId(other)], Some(BrokerId(2))));
            edit(&mut image, id, |it| it.leader_epoch = LeaderEpoch(3));
            let replicas = [(id, ReplicaEnds { last_epoch, end: 50, high_watermark: 30, ..Default::default() })].into();
            let logs = BTreeMap::from([(BrokerId(1), BrokerLogs { file: None, has_lost_page_cache: false, replicas })]);
            let judged = judge_topic(&image, &image, image.topic(id.topic).unwrap(), &logs);
            let recovery = Recovery { topics: [(id.topic.to_string(), judged)].into(), ..Recovery::default() };
            doubt_tails(&mut image, &recovery, &logs);
            image.recover(recovery, &Default::default());
            let position = Position { partition: id, epoch: LeaderEpoch(3), offset: Offset(60) };
            assert_eq!(image.continued(position), Offset(expected));
        }
    }

    #[test]
    fn a_recovery_rises_to_the_level_that_all_survivors_know_and_says_so() {
        let planned = |before: i16, other: Option<i32>| {
            let mut image = Image::default();
            image.features.insert(LEVEL_FEATURE.into(), before);
            let survivors = [Some(6), other].map(|newest_level| Examination {
                newest_level,
                node: Some(Default::default()),
                ..Default::default()
            });
            let level = recovered_level(&image, &survivors);
            let words = level_and_hold(Level(before), level, &survivors).join(" ");
            (level.0, ["FINALIZES", "NO HOLD", "new binary"].map(|word| words.contains(word)))
        };
        assert_eq!(planned(4, None), (5, [true, true, true]));
        assert_eq!(planned(5, None), (5, [false, true, true]));
        assert_eq!(planned(5, Some(6)), (6, [true, false, false]));
        assert_eq!(planned(6, Some(6)), (6, [false, false, false]));
    }
}
