//! Adds the counts of partition leaders to the coordinator's view of share groups.
//!
//! Only a leader knows which records are locked. A leader learns of a reset only from the group's next member, so the
//! waiting records of an empty group come from its lag. So do those of a partition that no leader has loaded.
//! Waiting dead letters are counted in the stored state, so that their number needs no leader.

use crate::context::nodes::{BRIEF_WAIT, CallTerms};
use crate::context::parts::AdminParts;
use crate::context::views;
use crate::hidden;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_group::coordinator::Coordinator;
use highwater_group::log_ends::Question;
use highwater_group::share::requests::WaitingLetters;
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::share_state::{NO_START, redrive};
use highwater_platform::clock;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use highwater_share::dead_letters::target::Target;
use std::collections::{BTreeMap, BTreeSet};

/// Kafka's name of the group type.
pub(crate) const SHARE: &str = "share";

/// Returns this broker's partitions of one group, or its totals of all groups.
pub(crate) fn local(parts: &AdminParts, group: Option<&str>, acls: &CallerAcls) -> DescribeQueuesResponse {
    let (image, mut queues) = (parts.image(), BTreeMap::<_, LedQueue>::new());
    for led in parts.shares.get().map(|shares| shares.statistics(group)).unwrap_or_default() {
        let mut led = views::queues::queue(led);
        if !acls.sees_group(&led.group) || !acls.sees_topic(&led.topic) {
            continue;
        }
        if acls.is_limited() && Target::of(&image, &led.group).is_none_or(|target| !acls.sees_topic(&target.topic)) {
            hidden::conceal_problem(&mut led.dead_letter_error);
            hidden::conceal_problem(&mut led.redrive_problem);
        }
        if group.is_none() {
            (led.topic, led.partition) = Default::default();
        }
        let place = (led.group.clone(), led.topic.clone(), led.partition);
        if let Some(earlier) = queues.remove(&place) {
            led.counts = Some(sum(earlier.counts.into_iter().chain(led.counts)));
            led.dead_letter_error = earlier.dead_letter_error.or(led.dead_letter_error);
        }
        queues.insert(place, led);
    }
    DescribeQueuesResponse { queues: queues.into_values().collect(), schedules: Vec::new() }
}

pub(crate) async fn add_to_list(parts: &AdminParts, groups: &mut [GroupSummary], image: &Image) {
    if groups.iter().all(|group| group.r#type != SHARE) {
        return;
    }
    let alive = image.brokers.iter().filter(|(_, broker)| !broker.fenced).map(|(id, _)| *id).collect();
    let (led, silent) = ask(parts, alive, None).await;
    let mut by_group: BTreeMap<String, Vec<QueueCounts>> = BTreeMap::new();
    for queue in led {
        by_group.entry(queue.group).or_default().extend(queue.counts);
    }
    for group in groups.iter_mut().filter(|group| group.r#type == SHARE) {
        let stored = group.queue.take();
        let known = KnownCounts {
            led: by_group.remove(&group.name).map(sum),
            is_leader_silent: !silent.is_empty(),
            letters: stored.as_ref().map(|stored| stored.archiving),
            deferred: stored.as_ref().map_or(0, |stored| stored.deferred),
            lag: group.lag.map(|lag| lag.records),
        };
        // The leaders' sum lacks the partitions that they have not loaded.
        let mut counts = known.counts(false);
        if group.members > 0 {
            counts.waiting = counts.waiting.max(known.led.as_ref().map_or(0, |led| led.waiting));
        }
        counts.waiting_unknown = known.is_leader_silent || stored.is_none_or(|stored| stored.waiting_unknown);
        group.queue = Some(counts);
    }
}

pub(crate) async fn add_to_description(
    parts: &AdminParts,
    group: &mut DescribeGroupResponse,
    groups: &Coordinator,
    image: &Image,
) {
    let id_of = |row: &GroupPartition| Some(TopicPartition::new(image.topic_by_name(&row.topic)?.id, row.partition));
    let leader_of = |row: &GroupPartition| image.partition(id_of(row)?)?.leader;
    let leaders = group.partitions.iter().filter_map(leader_of).collect();
    let (led, silent) = ask(parts, leaders, Some(group.name.as_str())).await;
    let letters = waiting_letters(groups, &group.name);
    let by_place: BTreeMap<_, _> = led.iter().map(|led| ((led.topic.as_str(), led.partition), &led.counts)).collect();
    let deferred = deferred_records(groups, &group.name);
    for row in &mut group.partitions {
        let known = KnownCounts {
            led: by_place.get(&(row.topic.as_str(), row.partition)).and_then(|counts| (*counts).clone()),
            is_leader_silent: leader_of(row).is_none_or(|leader| silent.contains(&leader)),
            letters: letters.as_ref().map(|all| id_of(row).and_then(|id| all.get(&id).copied()).unwrap_or(0)),
            deferred: id_of(row).and_then(|id| deferred.get(&id).copied()).unwrap_or(0),
            lag: row.lag,
        };
        (row.queue, row.member) = (Some(known.counts(!group.members.is_empty())), None);
    }
    let mut total = sum(group.partitions.iter().filter_map(|row| row.queue.clone()));
    // A partition that is not loaded adds no failures. Without any loaded one, nobody has counted.
    total.failures_unknown = total.locked_unknown || (led.is_empty() && !group.partitions.is_empty());
    let topics = BTreeSet::from_iter(group.partitions.iter().map(|row| row.topic.as_str()));
    let is_incomplete = topics.is_empty() || topics.iter().any(|topic| lacks_partitions(group, topic, image));
    total.waiting_unknown |= is_incomplete && groups.has_lost_progress(&group.name);
    group.queue = Some(total);
    group.redrive = groups.redrive_status(&group.name).ok().and_then(|status| redrive::summary(&status));
    let Some(target) = Target::of(image, &group.name) else { return };
    let refusal = target.check(image, &parts.config).err().map(|error| error.to_string());
    group.dead_letters = Some(DeadLetterTopic {
        records: records_in(&target.topic, groups, image).await,
        problem: refusal.or_else(|| led.iter().find_map(|led| led.dead_letter_error.clone())),
        topic: target.topic,
        copies_records: target.copies_records,
    });
}

/// Whether the description leaves out some partitions of the topic.
pub(crate) fn lacks_partitions(group: &DescribeGroupResponse, topic: &str, image: &Image) -> bool {
    let listed = group.partitions.iter().filter(|row| row.topic == topic).count();
    image.topic_by_name(topic).is_some_and(|topic| listed < topic.partitions.len())
}

/// Asks the brokers side by side. Returns their counts, and the brokers that did not respond.
async fn ask(
    parts: &AdminParts,
    brokers: BTreeSet<BrokerId>,
    group: Option<&str>,
) -> (Vec<LedQueue>, BTreeSet<BrokerId>) {
    let request = DescribeQueuesRequest { group: group.map(String::from), schedules: Vec::new() };
    let requests = brokers.into_iter().map(|broker| (broker, request.clone()));
    let (here, terms) = (|_| async { Ok(local(parts, group, &CallerAcls::default())) }, CallTerms::wait(BRIEF_WAIT));
    let responses = parts.nodes.ask_all(requests, rpc::groups::DESCRIBE_QUEUES, terms, here).await;
    let silent = responses.iter().filter(|(_, response)| response.is_err()).map(|(broker, _)| *broker).collect();
    (responses.into_iter().flat_map(|(_, response)| response.unwrap_or_default().queues).collect(), silent)
}

/// Notes for a list what only the coordinator knows of its share groups: the waiting letters, and whether the lag covers
/// all partitions.
pub(crate) fn add_stored(listed: &mut [GroupSummary], groups: &Coordinator, image: &Image) {
    for group in listed.iter_mut().filter(|group| group.r#type == SHARE) {
        let Ok(states) = groups.share_states(&group.name) else { continue };
        let topics: BTreeSet<_> = states.iter().map(|(id, _)| id.topic).collect();
        let all: usize = topics.into_iter().filter_map(|id| image.topic(id)).map(|topic| topic.partitions.len()).sum();
        let begun = all.saturating_sub(states.iter().filter(|(_, state)| state.start == NO_START).count());
        let measured = group.lag.map_or(0, |lag| usize::try_from(lag.partitions).unwrap_or(0));
        let archiving = states.iter().map(|(_, state)| state.waiting_letters()).sum();
        let deferred = states.iter().map(|(_, state)| state.deferred(clock::wall_ms())).sum();
        let is_lost = begun < all.max(1) && groups.has_lost_progress(&group.name);
        group.queue = Some(QueueCounts {
            archiving,
            deferred,
            waiting_unknown: is_lost || measured < begun,
            ..QueueCounts::default()
        });
    }
}

/// Counts the dead records without letters in the stored state; `None` unless this broker coordinates such a group.
pub(crate) fn waiting_letters(groups: &Coordinator, group: &str) -> Option<BTreeMap<TopicPartition, u64>> {
    Some(groups.share_states(group).ok()?.into_iter().map(|(id, state)| (id, state.waiting_letters())).collect())
}

/// Counts the records whose stored back-off has not ended.
fn deferred_records(groups: &Coordinator, group: &str) -> BTreeMap<TopicPartition, u64> {
    let states = groups.share_states(group).into_iter().flatten();
    states.map(|(id, state)| (id, state.deferred(clock::wall_ms()))).collect()
}

pub(crate) fn consent(give_up_dead_letters: bool) -> WaitingLetters {
    if give_up_dead_letters { WaitingLetters::GiveUp } else { WaitingLetters::Protect }
}

/// The sources of the counts of one partition, or of one group.
struct KnownCounts {
    /// `None` if no leader has loaded the records, or none has responded.
    led: Option<QueueCounts>,
    is_leader_silent: bool,
    letters: Option<u64>,
    /// By the stored state.
    deferred: u64,
    lag: Option<i64>,
}

impl KnownCounts {
    /// `is_leader_current` says that the group has members, so that the leader knows of every reset.
    fn counts(&self, is_leader_current: bool) -> QueueCounts {
        let mut led = self.led.clone().unwrap_or_default();
        if self.led.is_none() || (!is_leader_current && self.deferred == 0) {
            (led.deferred, led.oldest_deferred_ms, led.next_retry_in_ms) = (self.deferred, None, None);
        }
        let archiving = self.letters.unwrap_or(led.archiving);
        let by_lag =
            self.lag.map(|lag| lag.unsigned_abs().saturating_sub(led.locked + archiving + led.deferred + led.blocked));
        let waiting = self.led.as_ref().filter(|_| is_leader_current).map(|led| led.waiting).or(by_lag);
        QueueCounts {
            waiting: waiting.unwrap_or(0),
            archiving,
            dead: led.dead.max(archiving),
            waiting_unknown: waiting.is_none() || self.is_leader_silent,
            locked_unknown: self.is_leader_silent,
            archiving_unknown: self.letters.is_none(),
            failures_unknown: self.led.is_none() || self.is_leader_silent,
            ..led
        }
    }
}

/// Returns the number of records in a topic; `None` unless all of its leaders respond.
pub(crate) async fn records_in(topic: &str, groups: &Coordinator, image: &Image) -> Option<u64> {
    let topic = image.topic_by_name(topic)?;
    let questions = (0..).take(topic.partitions.len()).map(|index| Question::of(TopicPartition::new(topic.id, index)));
    let ends = groups.log_ends(questions.collect()).await;
    let records = ends.values().map(|ends| ends.log_end.0.abs_diff(ends.log_start.0)).sum();
    (ends.len() == topic.partitions.len()).then_some(records)
}

pub(super) fn sum(all: impl IntoIterator<Item = QueueCounts>) -> QueueCounts {
    all.into_iter().fold(QueueCounts::default(), |sum, one| QueueCounts {
        waiting: sum.waiting + one.waiting,
        locked: sum.locked + one.locked,
        archiving: sum.archiving + one.archiving,
        redelivered: sum.redelivered + one.redelivered,
        dead: sum.dead + one.dead,
        deferred: sum.deferred + one.deferred,
        blocked: sum.blocked + one.blocked,
        oldest_deferred_ms: sum.oldest_deferred_ms.into_iter().chain(one.oldest_deferred_ms).min(),
        oldest_blocked_ms: sum.oldest_blocked_ms.into_iter().chain(one.oldest_blocked_ms).min(),
        next_retry_in_ms: sum.next_retry_in_ms.into_iter().chain(one.next_retry_in_ms).min(),
        blocker: sum.blocker.into_iter().chain(one.blocker).max_by_key(|blocker| blocker.blocked),
        stalled_partitions: sum.stalled_partitions + one.stalled_partitions,
        key_problem: sum.key_problem.or(one.key_problem),
        waiting_unknown: sum.waiting_unknown || one.waiting_unknown,
        locked_unknown: sum.locked_unknown || one.locked_unknown,
        archiving_unknown: sum.archiving_unknown || one.archiving_unknown,
        failures_unknown: sum.failures_unknown || one.failures_unknown,
    })
}
