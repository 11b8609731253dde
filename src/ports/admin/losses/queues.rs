//! Asks the coordinators which jobs, dead records and letters a change takes from share groups.
//!
//! If a Kafka client purges a topic in which no share group is found, its purges of the next minute count only groups
//! with members. Kafka Streams' routine purges of `-repartition` topics are no loss.

use super::inquiry::{Inquiry, concealed};
use crate::groups::GroupsService;
use crate::groups::queues::{lacks_partitions, records_in};
use futures::future::join_all;
use highwater_admin_api::losses::{Queue, Removal, has_letters, of_queue, unchecked, unwritten};
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::group_change::{GroupHeader, GroupMember};
use highwater_metadata::losses::LossyChange;
use highwater_platform::clock;
use highwater_proto::admin::groups_server::Groups;
use highwater_proto::admin::{DeadLetterTopic, DescribeGroupRequest, DescribeGroupResponse, Loss};
use highwater_share::dead_letters::target::Target;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tonic::{Code, Request};

/// The searches of one node that hold descriptions of groups at a time.
const SURVEYS_MAX: usize = 2;
/// For each coordinator.
const DESCRIPTIONS_AT_ONCE: usize = 8;
const UNREAD_TIME: Duration = Duration::from_secs(60);
const UNREAD_TOPICS_MAX: usize = 1_024;
/// Beyond this many losses of one change, only the first of each kind is added.
const LOSSES_MAX: usize = 90;

/// By topic, each with the place of its change.
type Removals<'a> = BTreeMap<&'a str, Vec<(usize, Removal<'a>)>>;

pub(super) struct Surveys {
    turns: Semaphore,
    /// When a purged topic was found to have no share group. Some programs purge after each batch.
    unread: Mutex<BTreeMap<String, Instant>>,
}

impl Surveys {
    pub(super) fn new() -> Surveys {
        Surveys { turns: Semaphore::new(SURVEYS_MAX), unread: Mutex::default() }
    }

    fn is_unread(&self, topic: &str, now: Instant) -> bool {
        self.unread.lock().get(topic).is_some_and(|since| now < *since + UNREAD_TIME)
    }

    fn note_unread<'a>(&self, topics: impl Iterator<Item = &'a str>, now: Instant) {
        let mut unread = self.unread.lock();
        unread.retain(|_, since| now < *since + UNREAD_TIME);
        let room = UNREAD_TOPICS_MAX - unread.len();
        unread.extend(topics.take(room).map(|topic| (topic.to_string(), now)));
    }
}

#[derive(Default)]
struct Survey<'a> {
    losses: BTreeMap<usize, Vec<Loss>>,
    used_topics: BTreeSet<&'a str>,
    /// Groups whose coordinator is silent, or that have lost all their progress. They may have read any topic.
    unknown_groups: Vec<&'a str>,
}

pub(super) async fn find(inquiry: &Inquiry, surveys: &Surveys, changes: &[LossyChange]) -> Vec<Vec<Loss>> {
    let mut all = Vec::new();
    for change in changes {
        all.push(match change {
            LossyChange::Configs(change) => Vec::from_iter(of_configs(inquiry, change).await),
            _ => Vec::new(),
        });
    }
    let mut removals = Removals::new();
    for (place, removal) in changes.iter().enumerate().filter_map(|(place, it)| Some((place, inquiry.removal(it)?))) {
        removals.entry(removal.topic).or_default().push((place, removal));
    }
    if removals.is_empty() {
        return all;
    }
    let is_repeated = inquiry.may_be_routine && removals.keys().all(|topic| surveys.is_unread(topic, clock::now()));
    // A silent coordinator must not use up the time for the groups of the others.
    let mut by_coordinator = BTreeMap::<_, Vec<&str>>::new();
    for name in share_groups(inquiry).into_iter().filter(|name| !is_repeated || uses_now(inquiry, name, &removals)) {
        by_coordinator.entry(inquiry.image.group_coordinator(name)).or_default().push(name);
    }
    if by_coordinator.is_empty() {
        return all;
    }
    let _turn = inquiry.ask(surveys.turns.acquire()).await;
    let calls = Vec::from_iter(by_coordinator.values().map(|names| survey(inquiry, names, &removals)));
    let (mut unknown, mut used) = (Vec::new(), BTreeSet::new());
    for found in join_all(calls).await {
        found.losses.into_iter().for_each(|(place, new)| add(&mut all[place], new));
        unknown.extend(found.unknown_groups);
        used.extend(found.used_topics);
    }
    if inquiry.may_be_routine && !is_repeated {
        surveys.note_unread(removals.keys().copied().filter(|topic| !used.contains(topic)), clock::now());
    }
    let (visible, hidden): (Vec<_>, Vec<_>) = unknown.into_iter().partition(|group| inquiry.acls.sees_group(group));
    for (place, removal) in removals.values().flatten() {
        all[*place].extend(unchecked(&visible, *removal).filter(|_| !visible.is_empty()));
        all[*place].extend(unchecked(&hidden, *removal).filter(|_| !hidden.is_empty()).map(concealed));
    }
    all
}

async fn survey<'a>(inquiry: &Inquiry, groups: &'a [&'a str], removals: &'a Removals<'a>) -> Survey<'a> {
    let mut found = Survey::default();
    for names in groups.chunks(DESCRIPTIONS_AT_ONCE) {
        let calls = Vec::from_iter(names.iter().map(|name| queue(inquiry, name)));
        let queues = join_all(calls).await;
        for (name, queue) in names.iter().copied().zip(queues) {
            let Some(queue) = queue else {
                found.unknown_groups.push(name);
                continue;
            };
            let is_visible = inquiry.acls.sees_group(name);
            let shown =
                |losses: Vec<Loss>| if is_visible { losses } else { losses.into_iter().map(concealed).collect() };
            let mut topics = BTreeSet::from_iter(queue.group.partitions.iter().map(|row| row.topic.as_str()));
            if queue.group.queue.as_ref().is_some_and(|counts| counts.waiting_unknown) {
                found.unknown_groups.extend(topics.is_empty().then_some(name));
                let incomplete = topics.iter().filter(|topic| lacks_partitions(&queue.group, topic, &inquiry.image));
                for (place, removal) in incomplete.filter_map(|topic| removals.get(topic)).flatten() {
                    add(found.losses.entry(*place).or_default(), shown(Vec::from_iter(unchecked(&[name], *removal))));
                }
            }
            topics.extend(queue.group.dead_letters.as_ref().map(|letters| letters.topic.as_str()));
            for (place, removal) in topics.into_iter().filter_map(|topic| removals.get(topic)).flatten() {
                found.used_topics.insert(removal.topic);
                add(found.losses.entry(*place).or_default(), shown(of_queue(*removal, &queue)));
            }
        }
    }
    found
}

fn add(losses: &mut Vec<Loss>, more: Vec<Loss>) {
    for new in more {
        if losses.len() < LOSSES_MAX || losses.iter().all(|known| known.kind != new.kind) {
            losses.push(new);
        }
    }
}

/// Tells whether a present member of the group reads one of the topics, or its letters go there.
fn uses_now(inquiry: &Inquiry, group: &str, removals: &Removals<'_>) -> bool {
    let is_removed = |topic: &String| removals.contains_key(topic.as_str());
    let mut members = inquiry.image.groups.groups.get(group).into_iter().flat_map(|group| group.members.values());
    members.any(|member| matches!(&**member, GroupMember::Share(it) if it.subscribed_topics.iter().any(is_removed)))
        || Target::of(&inquiry.image, group).is_some_and(|target| is_removed(&target.topic))
}

/// Those with dead-letter topics come first, in case the time runs out.
fn share_groups(inquiry: &Inquiry) -> Vec<&str> {
    let all = inquiry.image.groups.groups.iter().filter(|(_, group)| matches!(group.header, GroupHeader::Share { .. }));
    let has_target = |name: &&str| Target::of(&inquiry.image, name).is_some();
    let configured = inquiry.image.configs.overrides.keys().filter_map(|resource| match resource {
        ConfigResource::Group(name) => Some(name.as_str()),
        _ => None,
    });
    configured.filter(has_target).chain(all.map(|(name, _)| name.as_str()).filter(|name| !has_target(name))).collect()
}

/// Returns `None` if the coordinator does not respond. A group that does not exist has an empty description.
async fn describe(inquiry: &Inquiry, name: &str) -> Option<DescribeGroupResponse> {
    let service = GroupsService { parts: inquiry.parts.clone() };
    let request = Request::new(DescribeGroupRequest { name: name.into(), local_only: false });
    match inquiry.ask(Box::pin(service.describe(request))).await? {
        Ok(response) => Some(response.into_inner()),
        Err(status) => (status.code() == Code::NotFound).then(DescribeGroupResponse::default),
    }
}

async fn queue(inquiry: &Inquiry, name: &str) -> Option<Queue> {
    let mut group = describe(inquiry, name).await?;
    // A group's configs and letters outlive it, and a redrive can still use them.
    if group.dead_letters.is_none()
        && let Some(Target { topic, copies_records, .. }) = Target::of(&inquiry.image, name)
    {
        let records = match inquiry.parts.groups.get() {
            Some(groups) => inquiry.ask(Box::pin(records_in(&topic, groups, &inquiry.image))).await.flatten(),
            None => None,
        };
        group.name = name.to_string();
        group.dead_letters =
            (records != Some(0)).then_some(DeadLetterTopic { topic, copies_records, records, problem: None });
    }
    if let Some(letters) = group.dead_letters.as_mut().filter(|it| !inquiry.image.topic_ids.contains_key(&it.topic)) {
        letters.records = Some(0);
    }
    let redrive = match has_letters(&group) {
        true => describe(inquiry, &format!("{REDRIVE_GROUP_PREFIX}{name}")).await,
        false => None,
    };
    Some(Queue::new(group, &redrive.unwrap_or_default()))
}

/// A group gives up its unwritten letters together with its dead-letter topic.
async fn of_configs(inquiry: &Inquiry, change: &ConfigChange) -> Option<Loss> {
    let ConfigResource::Group(group) = &change.resource else { return None };
    let is_removed = change.set.get(DEAD_LETTER_TOPIC.name())?.as_deref().is_none_or(str::is_empty);
    Target::of(&inquiry.image, group).filter(|_| is_removed)?;
    unwritten(group, describe(inquiry, group).await.map(|group| group.queue.map_or(0, |queue| queue.archiving)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_topics_count_as_unread_and_only_for_a_while() {
        let (surveys, now) = (Surveys::new(), clock::now());
        let names = Vec::from_iter((0..2 * UNREAD_TOPICS_MAX).map(|number| number.to_string()));
        surveys.note_unread(names.iter().map(String::as_str), now);
        assert_eq!(names.iter().filter(|name| surveys.is_unread(name, now)).count(), UNREAD_TOPICS_MAX);
        let later = now + UNREAD_TIME;
        assert!(!surveys.is_unread("0", later));
        surveys.note_unread(["new"].into_iter(), later);
        assert!(surveys.is_unread("new", later));
    }
}
