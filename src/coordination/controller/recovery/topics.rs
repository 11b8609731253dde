//! Brings the topics and mirrors of a survivor's image in line with a checkpoint.
//!
//! If a survivor still has a tail that `mirror reverse --cut-tail` has cut, that partition stops until the command is
//! repeated.

use highwater_config::topic::PROTECTED;
use highwater_ids::*;
use highwater_metadata::command::{Command, ConfigResource};
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{MirrorState, Mirrors, Seal};
use highwater_text::words::first_listed;
use highwater_tier::backup::checkpoint::contents::{Contents, SavedTopic};
use highwater_tier::backup::restore::partitions::{is_earlier, last_epoch};
use std::collections::BTreeSet;
use std::sync::Arc;

const NAMED_TOPICS_MAX: usize = 10;

/// Returns what the operator should know. Partitions that only the bucket knows go to `survivors` first.
///
/// Without `mirrors`, as from release 0.5, only promotions and the deletions of links can be adopted.
pub(super) fn adopt(
    image: &mut Image,
    contents: &Contents,
    mirrors: Option<&Mirrors>,
    survivors: &[BrokerId],
) -> Vec<String> {
    let saved: BTreeSet<TopicId> = contents.topics.iter().map(|topic| topic.id).collect();
    let deleted = image.topics.values().filter(|topic| !is_internal(&topic.name) && !saved.contains(&topic.id));
    let (deleted_ids, deleted): (Vec<TopicId>, Vec<String>) =
        deleted.map(|topic| (topic.id, topic.name.clone())).unzip();
    // The lost nodes have lifted the protection, or they could not have deleted the topic.
    for name in &deleted {
        if let Some(own) = image.configs.overrides.get_mut(&ConfigResource::Topic(name.clone())) {
            own.remove(PROTECTED.name());
        }
    }
    image.apply(image.index, &Command::DeleteTopics { topics: deleted_ids });

    let (mut unseen, mut promoted, mut untiered) = (Vec::new(), Vec::new(), Vec::new());
    for topic in &contents.topics {
        let (is_known, was_tiered) = (image.topic(topic.id).is_some(), image.configs.is_tiered(&topic.name));
        let is_left_out =
            image.brokers.is_empty() || image.topic_ids.contains_key(&topic.name) || topic.is_left_to_link();
        if !topic.is_mirror && image.mirrors.is_read_only(topic.id) {
            promote(image, topic.id);
            promoted.push(topic.name.clone());
        }
        if is_known || !is_left_out {
            adopt_topic(image, topic, mirrors.is_some(), survivors);
            unseen.extend((!is_known).then(|| topic.name.clone()));
            untiered
                .extend((is_known && was_tiered && !image.configs.is_tiered(&topic.name)).then(|| topic.name.clone()));
        }
    }
    let (deleted_links, before) = (remove_deleted_links(image, &contents.links), image.mirrors.clone());
    if let Some(mirrors) = mirrors {
        image.adopt_mirrors(mirrors);
    }
    let new_links = image.mirrors.links.keys().filter(|link| !before.links.contains_key(*link)).cloned().collect();
    let new_mirrors =
        image.topics.values().filter(|it| image.mirrors.is_read_only(it.id) && !before.is_read_only(it.id));
    let findings = [
        (unseen, "topics were created", "come back with their uploaded records only"),
        (deleted, "topics were deleted", "their logs are set aside as strays"),
        (promoted, "mirrors were promoted", "take writes"),
        (untiered, "topics ended their tiering", "lack their older records, which `cluster restore --topic` may find"),
        (deleted_links, "links were deleted", "copy nothing more"),
        (new_links, "links were created", "come back; check them with `highwater mirror status`"),
        (new_mirrors.map(|it| it.name.clone()).collect(), "topics became mirrors", "take no writes"),
    ];
    let sentence = |(names, change, result): (Vec<String>, &str, &str)| {
        let names = first_listed(names, NAMED_TOPICS_MAX);
        format!("By the bucket's newest checkpoint, these {change} after the last contact, and {result}: {names}.")
    };
    findings.into_iter().filter(|(names, ..)| !names.is_empty()).map(sentence).collect()
}

/// Returns `count` brokers for the partition at `place`, the survivors first.
pub(super) fn placed(image: &Image, survivors: &[BrokerId], place: usize, count: usize) -> Vec<BrokerId> {
    let others: Vec<BrokerId> = image.brokers.keys().copied().filter(|broker| !survivors.contains(broker)).collect();
    let rotated = |all: &[BrokerId]| Vec::from_iter((0..all.len()).map(|at| all[(place + at) % all.len()]));
    rotated(survivors).into_iter().chain(rotated(&others)).take(count.max(1)).collect()
}

fn adopt_topic(image: &mut Image, topic: &SavedTopic, has_mirrors: bool, survivors: &[BrokerId]) {
    let resource = ConfigResource::Topic(topic.name.clone());
    image.configs.overrides.remove(&resource);
    image.configs.change(&resource, topic.configs.iter().map(|(name, value)| (name, Some(value))));
    for ((place, saved), number) in topic.partitions.iter().enumerate().zip(0..) {
        match image.topics.get_mut(&topic.id).and_then(|known| Arc::make_mut(known).partitions.get_mut(place)) {
            // A link raises epochs by more than a recovery does.
            Some(known) => {
                known.leader_epoch = known.leader_epoch.max(last_epoch(saved));
                known.partition_epoch = known.partition_epoch.max(PartitionEpoch(known.leader_epoch.0));
            }
            // A link adds the partitions of its mirrors itself.
            None if !has_mirrors && image.mirrors.is_read_only(topic.id) => return,
            None => {
                let replicas = placed(image, survivors, place, saved.replica_count);
                image.add_unseen_partition((topic.id, &topic.name), replicas, last_epoch(saved));
            }
        }
        // A checkpoint may hold back a purge that the survivors have carried out.
        let id = TopicPartition::new(topic.id, number);
        let own = image.tiers.partitions.get(&id).copied();
        if let Some(tiered) = saved.tiered.filter(|tiered| own.is_none_or(|own| !is_earlier(*tiered, own))) {
            image.tiers.partitions.insert(id, tiered);
        }
    }
}

/// Lets a mirror take writes. Its link would otherwise append the source's records behind those of clients.
fn promote(image: &mut Image, id: TopicId) {
    let Some(mirror) = image.mirrors.topics.get_mut(&id).map(Arc::make_mut) else { return };
    image.mirrors.revision += 1;
    (mirror.state, mirror.revision) = (MirrorState::Promoted { by_failover: true }, image.mirrors.revision);
    for partition in mirror.partitions.iter_mut() {
        (partition.is_writable, partition.fault) = (true, None);
    }
}

/// Seals the mirrors that were promoted since the image `before`. Their true seals are lost, but all records that the
/// survivors had committed by then are copies.
pub(super) fn seal_promoted(image: &mut Image, before: &Image, committed_end: impl Fn(TopicPartition) -> Offset) {
    for topic in before.topics.values().filter(|topic| before.mirrors.is_read_only(topic.id)) {
        let Some(mirror) = image.mirrors.topics.get_mut(&topic.id).filter(|it| it.is_promoted()) else { continue };
        for ((number, old), partition) in (0..).zip(&topic.partitions).zip(Arc::make_mut(mirror).partitions.iter_mut())
        {
            let (end, leader_epoch) = (committed_end(TopicPartition::new(topic.id, number)), old.leader_epoch);
            partition.seal.get_or_insert(Seal { end, leader_epoch, source_epoch: LeaderEpoch::NONE, source_end: None });
        }
    }
}

/// Returns their names. A link that came back would copy topics, ACLs and offsets again.
fn remove_deleted_links(image: &mut Image, kept: &[String]) -> Vec<String> {
    let mirrors = &mut image.mirrors;
    let is_deleted = |link: &&String| !kept.contains(link) && mirrors.topics_of(link).all(|(_, it)| it.is_promoted());
    let deleted = Vec::from_iter(mirrors.links.keys().filter(is_deleted).cloned());
    for link in &deleted {
        for (id, mut topic) in Vec::from_iter(mirrors.topics_of(link).map(|(id, topic)| (id, topic.clone()))) {
            Arc::make_mut(&mut topic).link = None;
            mirrors.topics.insert(id, topic);
        }
        mirrors.links.remove(link);
        mirrors.revision += 1;
    }
    deleted
}
