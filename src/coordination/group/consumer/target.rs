//! Computes every member's target assignment from the subscriptions and the metadata image.

use super::member::Member;
use super::visibility::VisibilityKey;
use crate::assignor::{Assignor, Subscriber, TopicShape, Topics, assign};
use crate::small_map::SmallMap;
use highwater_ids::TopicId;
use highwater_metadata::group_change::{ConsumerMember, TopicPartitions};
use highwater_metadata::image::Image;
use highwater_metadata::raft::types::digest;
use std::collections::{BTreeMap, BTreeSet};

/// The number of partitions of each subscribed topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionCounts(pub BTreeMap<TopicId, i32>);

impl PartitionCounts {
    pub(crate) fn hash(&self) -> u64 {
        digest(&self.0)
    }

    /// Leaves out the topics and partitions that `max` lacks.
    pub(crate) fn within(self, max: Option<PartitionCounts>) -> PartitionCounts {
        let Some(max) = max else { return self };
        PartitionCounts(
            self.0.into_iter().filter_map(|(topic, count)| Some((topic, count.min(*max.0.get(&topic)?)))).collect(),
        )
    }

    /// Returns a topic that is in only one of the two, or has another number of partitions in the other.
    pub(crate) fn difference(&self, other: &PartitionCounts) -> Option<TopicId> {
        let differs = |(topic, count): (&TopicId, &i32), there: &PartitionCounts| there.0.get(topic) != Some(count);
        let here = self.0.iter().find(|one| differs(*one, other));
        here.or_else(|| other.0.iter().find(|one| differs(*one, self))).map(|(topic, _)| *topic)
    }
}

pub(super) struct Found {
    pub targets: Vec<(String, TopicPartitions)>,
    pub partition_counts: PartitionCounts,
}

type Patterns = BTreeMap<String, BTreeSet<TopicId>>;

/// Returns the assignor that most members ask for, or the default if none asks for one.
pub(super) fn preferred_assignor<'a>(members: impl Iterator<Item = &'a ConsumerMember>) -> Assignor {
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    for name in members.filter_map(|member| member.assignor.as_deref()) {
        *votes.entry(name).or_default() += 1;
    }
    let mut best = (Assignor::default(), 0);
    for assignor in Assignor::ALL {
        let count = votes.get(assignor.name()).copied().unwrap_or(0);
        if count > best.1 {
            best = (assignor, count);
        }
    }
    best.0
}

/// Returns the subscribed topics that exist, with their present numbers of partitions.
pub(super) fn partition_counts(
    members: &SmallMap<String, Member>,
    patterns: &Patterns,
    image: &Image,
) -> PartitionCounts {
    let subscriptions = Subscriptions::of(members, patterns, image);
    subscriptions.partition_counts(image)
}

/// The topics of each distinct subscription, so that each is resolved only once.
struct Subscriptions<'a>(BTreeMap<Subscription<'a>, BTreeSet<TopicId>>);

/// The names of topics, and a pattern with the topics that it may match.
type Subscription<'a> = (&'a [String], Option<(&'a str, VisibilityKey<'a>)>);

impl<'a> Subscriptions<'a> {
    fn of(members: &'a SmallMap<String, Member>, patterns: &Patterns, image: &Image) -> Subscriptions<'a> {
        let mut subscriptions = Subscriptions(BTreeMap::new());
        for member in members.values() {
            subscriptions.0.entry(subscription_of(member)).or_insert_with_key(|(names, regex)| {
                let named = names.iter().filter_map(|name| image.topic_ids.get(name));
                let matching = regex.as_ref().and_then(|(text, _)| patterns.get(*text)).into_iter().flatten();
                named.chain(matching.filter(|topic| member.visibility.includes(image, **topic))).copied().collect()
            });
        }
        subscriptions
    }

    fn partition_counts(&self, image: &Image) -> PartitionCounts {
        let all: BTreeSet<TopicId> = self.0.values().flatten().copied().collect();
        let count =
            |topic: TopicId| Some((topic, i32::try_from(image.topic(topic)?.partitions.len()).unwrap_or(i32::MAX)));
        PartitionCounts(all.into_iter().filter_map(count).collect())
    }
}

fn subscription_of(Member { stored, visibility, .. }: &Member) -> Subscription<'_> {
    (&stored.subscribed_topics, stored.subscribed_regex.as_deref().map(|text| (text, visibility.key())))
}

pub(super) fn compute(
    members: &SmallMap<String, Member>,
    assignor: Assignor,
    patterns: &Patterns,
    image: &Image,
    counts_max: Option<PartitionCounts>,
) -> Found {
    let subscriptions = Subscriptions::of(members, patterns, image);
    let partition_counts = subscriptions.partition_counts(image).within(counts_max);
    let has_racks = members.values().any(|member| member.stored.rack_id.is_some());
    let topics: Topics = partition_counts
        .0
        .iter()
        .map(|(topic, partitions)| {
            let racks = if has_racks { racks(image, *topic) } else { Vec::new() };
            (*topic, TopicShape { partitions: *partitions, racks })
        })
        .collect();
    let subscribers: Vec<Subscriber<'_>> = members
        .iter()
        .map(|(id, member)| Subscriber {
            id,
            instance: member.stored.instance_id.as_deref(),
            rack: member.stored.rack_id.as_deref(),
            topics: &subscriptions.0[&subscription_of(member)],
            held: &member.stored.target,
        })
        .collect();
    let targets = assign(assignor, &subscribers, &topics);
    Found { targets: members.keys().cloned().zip(targets).collect(), partition_counts }
}

/// Returns the racks of each partition's replicas.
fn racks(image: &Image, topic: TopicId) -> Vec<BTreeSet<String>> {
    let of = |broker| image.brokers.get(broker)?.registration.rack.clone();
    let partitions = image.topic(topic).into_iter().flat_map(|topic| topic.partitions.iter());
    partitions.map(|partition| partition.replicas.iter().filter_map(of).collect()).collect()
}
