//! Decides which coordinators take offsets from the checkpoint, and names the groups whose state is lost.

use super::topics::placed;
use crate::adoption::local_state;
use highwater_config::broker::BrokerConfigs;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_ids::*;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::encoding::digest;
use highwater_metadata::group_partition::{OFFSETS_TOPIC, is_internal, partition_for};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::hold::{self, HoldPart};
use highwater_metadata::internal_topic::InternalTopic;
use highwater_proto::metadata::Recovery;
use highwater_proto::metadata::recovered_partition::Verdict;
use highwater_text::words::first_listed;
use highwater_tier::backup::checkpoint::offsets::SHARE_START;
use highwater_tier::backup::recovery::SavedState;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use std::collections::BTreeSet;
use uuid::Uuid;

const NAMED_MAX: usize = 20;

/// Adds `__consumer_offsets` if the first group came after the last contact. Checkpoints lack the internal topics.
pub(super) fn add_offsets_topic(image: &mut Image, saved: &SavedState, file: &BrokerConfigs, survivors: &[BrokerId]) {
    let is_needed = !saved.checkpoint.contents.offsets.is_empty() && !image.topic_ids.contains_key(OFFSETS_TOPIC);
    if !is_needed || image.brokers.is_empty() {
        return;
    }
    // The id is part of the plan's token, so it cannot be random.
    let id = TopicId(Uuid::from_u64_pair(digest(&saved.checkpoint.header.writer), saved.number));
    let topic = InternalTopic::of_offsets(file);
    for place in 0..topic.partitions.unsigned_abs() as usize {
        let replicas = placed(image, survivors, place, topic.replication_factor.unsigned_abs().into());
        image.add_unseen_partition((id, OFFSETS_TOPIC), replicas, LeaderEpoch(0));
    }
    image.configs.overrides.insert(ConfigResource::Topic(OFFSETS_TOPIC.into()), topic.all_configs().collect());
}

/// Marks the partitions of `__consumer_offsets` that the checkpoint may be ahead of. Returns the warnings about groups.
///
/// Nobody knows where a group writes its results. So no offsets are adopted if any topic is `short` of results.
///
/// A restore adopts them all the same, because it has no surviving offsets, and one untiered topic would send every
/// group to its oldest record.
pub(super) fn adopt_offsets(
    image: &mut Image,
    recovery: &Recovery,
    saved: Option<&SavedState>,
    short: BTreeSet<String>,
) -> Vec<String> {
    let Some(topic) = recovery.topics.values().find(|topic| topic.name == OFFSETS_TOPIC) else { return Vec::new() };
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let verdict = |group: &str| topic.partitions[partition_for(group, count).unsigned_abs() as usize].verdict();
    let is_newer = saved.is_some_and(|saved| saved.is_newer);
    let is_behind = |group: &&str| match verdict(group) {
        _ if image.holds(HoldPart::SavedOffsets(partition_for(group, count))) => true,
        Verdict::Complete => false,
        Verdict::CompleteUntilLastContact => is_newer,
        _ => true,
    };
    let offsets = saved.into_iter().flat_map(|saved| saved.checkpoint.contents.offsets.values().flatten());
    let behind: BTreeSet<&str> = offsets.clone().map(|one| one.group.as_str()).filter(is_behind).collect();
    for one in offsets.filter(|it| behind.contains(it.group.as_str()) && !it.group.starts_with(REDRIVE_GROUP_PREFIX)) {
        // An unknown group would look new in the partitions that the checkpoint lacks, or if the store fails later.
        if !short.is_empty() || !image.groups.groups.contains_key(&one.group) {
            image.mark_lost_group(&one.group, one.partitions.iter().any(|it| it.metadata == SHARE_START));
        }
    }
    let supplement = saved.filter(|_| is_newer).map(|saved| &saved.checkpoint.supplement);
    for group in supplement.into_iter().flat_map(|it| &it.marked_groups) {
        image.mark_lost_group(&group.name, group.is_share);
    }
    let mut warnings = Vec::new();
    if !short.is_empty() && !behind.is_empty() {
        image.apply(image.index, &hold::command((0..count).map(|number| (HoldPart::SavedOffsets(number), None))));
        warnings.push(format!(
            "The checkpoint's offsets are NOT ADOPTED, because results may be missing from untiered topics: {}. These \
             groups repeat their work from their surviving offsets, or from the oldest record where they have none, \
             unless you reset them: {}.",
            first_listed(short, NAMED_MAX),
            first_listed(&behind, NAMED_MAX)
        ));
    } else if let Some(saved) = saved.filter(|_| !behind.is_empty()) {
        // A partition that still waits since an earlier recovery keeps its checkpoint, which has the older epochs.
        let parts = behind.iter().map(|group| HoldPart::SavedOffsets(partition_for(group, count)));
        let parts = parts.filter(|part| is_newer || !image.holds(*part));
        let marking = hold::command(parts.map(|part| (part, i64::try_from(saved.number).ok())));
        image.apply(image.index, &marking);
        warnings.push(format!(
            "These groups get the offsets of checkpoint {} where the survivors have older ones or none, and repeat \
             their later work: {}.",
            saved.number,
            first_listed(&behind, NAMED_MAX)
        ));
    }
    let outcomes = [(Verdict::Lost, "is LOST"), (Verdict::MayBeMissing, "may be old or missing")];
    for (wanted, outcome) in
        outcomes.into_iter().filter(|(it, _)| topic.partitions.iter().any(|one| one.verdict() == *it))
    {
        let groups = image.groups.groups.keys().filter(|it| verdict(it) == wanted && !behind.contains(it.as_str()));
        let groups = Vec::from_iter(groups);
        if !groups.is_empty() {
            warnings.push(format!(
                "The progress of these groups {outcome}: {}. Check them with `highwater group describe` before their \
                 consumers start. Below feature level 6, groups that never had a member cannot be named.",
                first_listed(groups, NAMED_MAX)
            ));
        }
    }
    warnings
}

/// Returns the topics that may lack records from before the last contact, without the internal ones.
fn incomplete_topics(recovery: &Recovery) -> BTreeSet<&str> {
    let short = recovery.topics.values().filter(|topic| {
        !is_internal(&topic.name)
            && topic.partitions.iter().any(|it| matches!(it.verdict(), Verdict::Lost | Verdict::MayBeMissing))
    });
    short.map(|topic| topic.name.as_str()).collect()
}

/// Warns of topics that may lack the results of work which surviving offsets count as done.
pub(super) fn lost_results(image: &Image, recovery: &Recovery) -> Option<String> {
    let short = incomplete_topics(recovery);
    (!short.is_empty() && image.topic_ids.contains_key(OFFSETS_TOPIC)).then(|| {
        format!(
            "A job whose offsets have survived does not write its lost results again. Before it starts, set its group \
             back with `highwater group reset-offsets` if it writes to one of these topics: {}.",
            first_listed(short, NAMED_MAX)
        )
    })
}

/// Warns of changelogs that may lack records, also those from after the last contact.
pub(super) fn lost_changelogs(recovery: &Recovery) -> Option<String> {
    let short = recovery.topics.values().filter(|it| it.partitions.iter().any(|it| it.verdict() != Verdict::Complete));
    local_state::warning(short.map(|topic| topic.name.as_str())).map(|words| words + ".")
}

/// Warns of the share groups that may stay past dead records without letters. A group writes a lost letter again only
/// while it has the receipt, which it drops once all copies of the topic have that letter.
///
/// The groups are not set back. Without a checkpoint nothing tells whether there was a letter, and a reset would
/// destroy the only copy of their progress.
pub(super) fn lost_letters(image: &Image, recovery: &Recovery) -> Option<String> {
    let short = incomplete_topics(recovery);
    let is_bucket_lost = matches!(image.tiers.bucket.ownership, Ownership::Lost { .. });
    let share_groups = image.groups.groups.keys().filter(|group| image.share_group(group).is_some());
    let exposed = Vec::from_iter(share_groups.filter_map(|group| {
        let topic = image.configs.own_of_group(group)(DEAD_LETTER_TOPIC.name())?;
        (short.contains(topic) && (is_bucket_lost || !image.configs.is_uploading(topic)))
            .then(|| format!("{group} (in {topic})"))
    }));
    (!exposed.is_empty()).then(|| {
        format!(
            "DEAD LETTERS of these share groups may be lost, and no redrive finds their records then: {}. To deliver \
             those again, together with all finished jobs, stop the workers and run `highwater group reset-offsets \
             GROUP --all-topics --to-earliest --execute` before you end the hold.",
            first_listed(exposed, NAMED_MAX)
        )
    })
}

/// Warns of the groups that a newer checkpoint lacks. They stay, because a checkpoint does not tell a deleted group from
/// one whose coordinator was silent.
pub(super) fn returned(before: &Image, saved: Option<&SavedState>) -> Option<String> {
    let saved = saved.filter(|saved| saved.is_newer)?;
    let known = BTreeSet::from_iter(saved.checkpoint.contents.offsets.values().flatten().map(|it| &it.group));
    let returned = Vec::from_iter(before.groups.groups.keys().filter(|group| !known.contains(group)));
    (!returned.is_empty()).then(|| {
        format!(
            "Checkpoint {} has no offsets of these groups, which keep their surviving ones: {}. If you had deleted \
             one, repeat `highwater group delete` before its consumers start.",
            saved.number,
            first_listed(returned, NAMED_MAX)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::metadata::{RecoveredPartition, RecoveredTopic};

    #[test]
    fn the_plan_names_the_share_groups_whose_letters_are_lost() {
        let (mut image, mut recovery) = (Image::default(), Recovery::default());
        for (group, verdict) in [("a", Verdict::Lost), ("b", Verdict::Complete), ("c", Verdict::MayBeMissing)] {
            let (config, name) = (DEAD_LETTER_TOPIC.name().to_string(), format!("dlq.{group}"));
            image.mark_lost_group(group, true);
            image.configs.change(&ConfigResource::Group(group.into()), [(&config, Some(&name))]);
            let partitions = vec![RecoveredPartition { verdict: verdict.into(), ..Default::default() }];
            recovery.topics.insert(name.clone(), RecoveredTopic { name, partitions });
        }
        let warning = lost_letters(&image, &recovery).unwrap();
        assert!(warning.contains(": a (in dlq.a), c (in dlq.c). ") && warning.contains("--to-earliest"), "{warning}");
        assert_eq!(lost_letters(&image, &Recovery::default()), None);

        let (tiering, on) = (highwater_config::topic_tiering::ENABLE.name().to_string(), "true".to_string());
        image.configs.change(&ConfigResource::Topic("dlq.a".into()), [(&tiering, Some(&on))]);
        assert!(!lost_letters(&image, &recovery).unwrap().contains("dlq.a"));
        image.tiers.bucket.ownership = Ownership::Lost { to: image.cluster_id };
        assert_eq!(lost_letters(&image, &recovery), Some(warning));
    }
}
