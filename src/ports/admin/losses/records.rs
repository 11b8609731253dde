//! Asks the leaders how many records a change deletes, and how many of them are scheduled.

use super::inquiry::{Inquiry, concealed};
use crate::schedules;
use highwater_admin_api::losses::{Removal, as_many_as, loss, of_schedule};
use highwater_group::log_ends::{LogEnds, Question};
use highwater_ids::TopicPartition;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::group_partition::has_fixed_partitions;
use highwater_metadata::image::retention::Retention;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::losses::LossyChange;
use highwater_platform::clock;
use highwater_proto::admin::{Loss, LossKind, Schedule};
use std::collections::{BTreeMap, BTreeSet};

/// The most topics that are named for one change of the brokers' retention.
const TOPICS_MAX: usize = 30;

type Ends = BTreeMap<TopicPartition, LogEnds>;

pub(super) async fn count(inquiry: &Inquiry, changes: &[LossyChange]) -> Vec<Vec<Loss>> {
    let removed = changes.iter().filter_map(|change| inquiry.removal(change));
    let questions = Vec::from_iter(removed.flat_map(|removal| removed_partitions(inquiry, removal)).map(Question::of));
    let (ends, mut all) = (ask(inquiry, questions).await, Vec::new());
    for change in changes {
        let mut losses = inquiry.removal(change).map(|removal| of_removal(inquiry, removal, &ends)).unwrap_or_default();
        if let LossyChange::Configs(change) = change {
            let (image, file) = (&inquiry.image, &inquiry.parts.config.kafka);
            let topics = image.stricter_retentions_on(Some(inquiry.parts.me()), file, change);
            if matches!(change.resource, ConfigResource::Topic(_)) {
                for (topic, retention) in image.stricter_retentions(file, change) {
                    if topics.iter().all(|(_, here)| *here != retention) {
                        let found = of_retention(inquiry, topic, retention).await.into_iter();
                        losses.extend(found.map(|loss| Loss { kind: LossKind::RetentionElsewhere.into(), ..loss }));
                    }
                }
            }
            let others = topics.len().saturating_sub(TOPICS_MAX);
            for (topic, retention) in topics.into_iter().take(TOPICS_MAX) {
                let (found, is_visible) =
                    (of_retention(inquiry, topic, retention).await, inquiry.acls.sees_topic(&topic.name));
                losses.extend(found.into_iter().map(|loss| if is_visible { loss } else { concealed(loss) }));
            }
            if others > 0 {
                losses.extend(loss(
                    LossKind::Retention,
                    None,
                    format!("this shortens the retention of {others} more topics"),
                ));
            }
        }
        all.push(losses);
    }
    all
}

/// A partition is missing from the result if its leader is silent, or this node is no broker.
async fn ask(inquiry: &Inquiry, questions: Vec<Question>) -> Ends {
    match inquiry.parts.groups.get().filter(|_| !questions.is_empty()) {
        Some(groups) => inquiry.ask(groups.log_ends(questions)).await.unwrap_or_default(),
        None => Ends::new(),
    }
}

fn partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    (0..).take(topic.partitions.len()).map(|number| TopicPartition::new(topic.id, number))
}

fn removed_partitions(inquiry: &Inquiry, removal: Removal<'_>) -> Vec<TopicPartition> {
    let all = inquiry.image.topic_by_name(removal.topic).into_iter().flat_map(|topic| partitions(topic));
    all.filter(|id| removal.below(id.partition).is_some()).collect()
}

fn records_below(ends: &LogEnds, offset: i64) -> u64 {
    u64::try_from(offset.min(ends.log_end.0).saturating_sub(ends.log_start.0)).unwrap_or(0)
}

fn of_removal(inquiry: &Inquiry, removal: Removal<'_>, ends: &Ends) -> Vec<Loss> {
    let of_partition = |id: TopicPartition| Some(records_below(ends.get(&id)?, removal.below(id.partition)?));
    let (name, records) = (removal.topic, removed_partitions(inquiry, removal).into_iter().map(of_partition).sum());
    let mut losses = Vec::from_iter(loss(
        LossKind::Records,
        records,
        format!("this deletes {} records of topic {name}", as_many_as(records)),
    ));
    if has_fixed_partitions(name) {
        let words = format!("this deletes the state of all groups or transactions, which the cluster keeps in {name}");
        losses.extend(loss(LossKind::Dependent, None, words));
    }
    losses
}

/// Returns a purge of all records that a topic's new configs may delete, and the kind of their `losses`.
pub(super) async fn as_purge(
    inquiry: &Inquiry,
    change: &LossyChange,
    losses: &[Loss],
) -> Option<(LossyChange, LossKind)> {
    let LossyChange::Configs(change) = change else { return None };
    let ConfigResource::Topic(name) = &change.resource else { return None };
    let kind = losses.last()?.kind();
    let (image, topic) = (&inquiry.image, inquiry.image.topic_by_name(name)?);
    let below = if kind == LossKind::Tiered {
        partitions(topic).filter_map(|id| Some((id.partition, Some(image.tiers.partitions.get(&id)?.end())))).collect()
    } else {
        let (_, retention) = image.stricter_retentions(&inquiry.parts.config.kafka, change).into_iter().next()?;
        let ends = ask_expired(inquiry, topic, retention.ms).await;
        let is_by_time = retention.bytes.is_none() && !retention.compacts;
        let end = |id| ends.get(&id).filter(|_| is_by_time).and_then(|ends| *ends.offsets.first()?);
        partitions(topic).map(|id| (id.partition, end(id))).collect()
    };
    Some((LossyChange::Purge(topic.id, below), kind))
}

/// Also asks for the first offset that a retention of `ms` keeps.
async fn ask_expired(inquiry: &Inquiry, topic: &Topic, ms: Option<i64>) -> Ends {
    let offsets_at = Vec::from_iter(ms.map(|ms| clock::wall_ms().saturating_sub(ms).max(0)));
    let questions =
        Vec::from_iter(partitions(topic).map(|id| Question { offsets_at: offsets_at.clone(), ..Question::of(id) }));
    ask(inquiry, questions).await
}

async fn of_retention(inquiry: &Inquiry, topic: &Topic, Retention { ms, bytes, compacts }: Retention) -> Vec<Loss> {
    let ends = ask_expired(inquiry, topic, ms).await;
    let sum = |count: fn(&LogEnds) -> u64| partitions(topic).map(|id| ends.get(&id).map(count)).sum::<Option<u64>>();
    let all = sum(|ends| records_below(ends, i64::MAX));
    let expired = sum(|ends| records_below(ends, ends.offsets.first().copied().flatten().unwrap_or(ends.log_end).0));
    let by_time = ms.map(|ms| match expired {
        Some(count) => format!("retention.ms={ms} deletes up to {count} records that are older"),
        None => format!("retention.ms={ms} deletes an unknown number of older records"),
    });
    let by_size = bytes.map(|bytes| format!("retention.bytes={bytes} deletes the oldest records of larger partitions"));
    let by_key = compacts.then(|| "compaction deletes all but the newest record of each key".to_string());
    ([(expired, by_time), (all, by_size), (all, by_key)].into_iter())
        .filter_map(|(records, words)| {
            loss(LossKind::Retention, records, format!("{} in topic {}", words?, topic.name))
        })
        .collect()
}

pub(super) async fn of_schedules(inquiry: &Inquiry, changes: &[LossyChange]) -> Vec<Vec<Loss>> {
    let removals = Vec::from_iter(changes.iter().map(|change| inquiry.removal(change)));
    let names = BTreeSet::from_iter(removals.iter().flatten().map(|removal| removal.topic));
    if names.is_empty() {
        return Vec::new();
    }
    let counted = inquiry.ask(schedules::around(&inquiry.parts, &inquiry.image, |topic| names.contains(topic))).await;
    let schedules = counted.unwrap_or_else(|| {
        let unknown = Schedule { unknown: true, ..Schedule::default() };
        let all = inquiry.image.schedules();
        all.map(|(topic, target)| Schedule { topic: topic.name.clone(), target: target.into(), ..unknown.clone() })
            .collect()
    });
    let shown = |removal, schedule: &Schedule| {
        let is_visible = inquiry.acls.sees_topic(&schedule.topic) && inquiry.acls.sees_topic(&schedule.target);
        of_schedule(removal, schedule).map(|loss| if is_visible { loss } else { concealed(loss) })
    };
    removals.iter().map(|removal| schedules.iter().filter_map(|one| shown((*removal)?, one)).collect()).collect()
}
