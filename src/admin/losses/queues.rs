//! Asks the coordinators which jobs, dead records and letters a change takes from share groups.

use super::inquiry::{Inquiry, Removal, as_many_as, loss};
use crate::groups::GroupsService;
use futures::future::join_all;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::group_change::GroupHeader;
use highwater_metadata::losses::LossyChange;
use highwater_proto::admin::groups_server::Groups;
use highwater_proto::admin::{DescribeGroupRequest, DescribeGroupResponse, GroupPartition, Loss, LossKind};
use highwater_share::dead_letters::target::Target;
use highwater_text::amounts::thousands;
use highwater_text::words::named;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use tokio::sync::Semaphore;
use tonic::{Code, Request};

const DESCRIPTIONS_AT_ONCE: usize = 16;
/// Beyond this many losses of one change, only the first of each kind is added.
const LOSSES_MAX: usize = 90;

struct Queue {
    group: DescribeGroupResponse,
    /// The records of the dead-letter topic that no redrive of the group has passed. Some may be about other topics or
    /// groups. `None` if a leader is silent.
    unsent_letters: Option<u64>,
}

pub(super) async fn find(inquiry: &Inquiry, surveys: &Semaphore, changes: &[LossyChange]) -> Vec<Vec<Loss>> {
    let mut all = Vec::new();
    for change in changes {
        all.push(match change {
            LossyChange::Configs(change) => Vec::from_iter(of_configs(inquiry, change).await),
            _ => Vec::new(),
        });
    }
    let removals = Vec::from_iter(changes.iter().map(|change| inquiry.removal(change)));
    if removals.iter().all(Option::is_none) {
        return all;
    }
    let (names, mut silent) = (share_groups(inquiry), Vec::new());
    let _turn = inquiry.ask(surveys.acquire()).await;
    for names in names.chunks(DESCRIPTIONS_AT_ONCE) {
        let calls = Vec::from_iter(names.iter().map(|name| queue(inquiry, name)));
        let queues = join_all(calls).await;
        for (name, queue) in names.iter().zip(queues) {
            let Some(queue) = queue else {
                silent.push(*name);
                continue;
            };
            for (losses, removal) in all.iter_mut().zip(&removals) {
                for new in removal.map(|removal| of_removal(removal, &queue)).unwrap_or_default() {
                    if losses.len() < LOSSES_MAX || losses.iter().all(|known| known.kind != new.kind) {
                        losses.push(new);
                    }
                }
            }
        }
    }
    for (losses, removal) in all.iter_mut().zip(removals) {
        losses.extend(removal.filter(|_| !silent.is_empty()).and_then(|removal| unchecked(&silent, removal)));
    }
    all
}

/// Those with dead-letter topics come first, in case the time runs out.
fn share_groups(inquiry: &Inquiry) -> Vec<&str> {
    let all = inquiry.image.groups.groups.iter().filter(|(_, group)| matches!(group.header, GroupHeader::Share { .. }));
    let has_letters = |name: &&str| Target::of(&inquiry.image, name).is_some();
    let configured = inquiry.image.configs.overrides.keys().filter_map(|resource| match resource {
        ConfigResource::Group(name) => Some(name.as_str()),
        _ => None,
    });
    configured.filter(has_letters).chain(all.map(|(name, _)| name.as_str()).filter(|name| !has_letters(name))).collect()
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
    let group = describe(inquiry, name).await?;
    let letters = group.dead_letters.as_ref().filter(|letters| inquiry.image.topic_ids.contains_key(&letters.topic));
    let mut unsent_letters = letters.map_or(Some(0), |letters| letters.records);
    if let (Some(letters), Some(records @ 1..)) = (letters, unsent_letters) {
        let progress = describe(inquiry, &format!("{REDRIVE_GROUP_PREFIX}{name}")).await.unwrap_or_default();
        let rows = progress.partitions.iter().filter(|row| row.topic == letters.topic);
        let passed: u64 = rows.filter_map(|row| u64::try_from(row.committed? - row.log_start?).ok()).sum();
        unsent_letters = Some(records.saturating_sub(passed));
    }
    Some(Queue { group, unsent_letters })
}

/// A group gives up its unwritten letters together with its dead-letter topic.
async fn of_configs(inquiry: &Inquiry, change: &ConfigChange) -> Option<Loss> {
    let ConfigResource::Group(group) = &change.resource else { return None };
    let is_removed = change.set.get(DEAD_LETTER_TOPIC.name())?.as_deref().is_none_or(str::is_empty);
    Target::of(&inquiry.image, group).filter(|_| is_removed)?;
    unwritten(group, describe(inquiry, group).await.map(|group| group.queue.map_or(0, |queue| queue.archiving)))
}

fn of_removal(removal: Removal<'_>, Queue { group, unsent_letters }: &Queue) -> Vec<Loss> {
    let (name, topic, mut losses) = (&group.name, &removal.topic.name, Vec::new());
    let rows = || group.partitions.iter().filter(|row| row.topic == *topic && row.queue.is_some());
    // Unfinished records and dead ones without letters lie at or above the group's start.
    let affected = || rows().filter(|row| row.committed < removal.below(row.partition));
    let waiting_in = |row: &GroupPartition| row.queue.as_ref().map_or(0, |queue| queue.archiving);
    let jobs_in = |row: &GroupPartition| {
        let deleted = removal.below(row.partition)?.abs_diff(row.committed.unwrap_or(0));
        Some(row.lag?.unsigned_abs().saturating_sub(waiting_in(row)).min(deleted))
    };
    let (waiting, jobs) = (affected().map(waiting_in).sum::<u64>(), affected().map(jobs_in).sum::<Option<u64>>());
    let words =
        format!("this deletes {} jobs in topic {topic} that share group {name} has not finished", as_many_as(jobs));
    losses.extend(loss(LossKind::Jobs, jobs, words));

    let Some(letters) = &group.dead_letters else { return losses };
    let loses_originals = !letters.copies_records
        && rows().any(|row| {
            let is_empty = row.log_start.is_some() && row.log_start == row.log_end;
            !is_empty && row.log_start < removal.below(row.partition)
        });
    if unsent_letters.is_none() && (loses_originals || letters.topic == *topic) {
        losses.extend(unchecked(&[name.as_str()], removal));
    }
    let unsent = unsent_letters.unwrap_or(0);
    if letters.topic == *topic {
        let words = format!(
            "this deletes {} dead letters of share group {name} that `highwater group redrive` has not sent back",
            as_many_as(Some(unsent))
        );
        losses.extend(loss(LossKind::DeadLetters, Some(unsent), words));
        let words =
            format!("the dead records of share group {name} wait until its dead-letter topic {topic} exists again");
        losses.extend(loss(LossKind::Dependent, None, words).filter(|_| removal.purged.is_none()));
    }
    losses.extend(match letters.copies_records {
        true => unwritten(name, Some(waiting)),
        false => without_copies(name, waiting, if loses_originals { unsent } else { 0 }),
    });
    losses
}

fn unchecked(groups: &[&str], removal: Removal<'_>) -> Option<Loss> {
    let words =
        format!("cannot check whether {} may still need topic {}", named("share group", groups), removal.topic.name);
    loss(LossKind::Unchecked, None, words)
}

fn unwritten(group: &str, records: Option<u64>) -> Option<Loss> {
    let words = format!(
        "this gives up {} dead records of share group {group}, whose letters are not written yet. To keep them, mend \
         the problem that `highwater group describe` names, and wait until they are written",
        records.map_or_else(|| as_many_as(None), thousands)
    );
    loss(LossKind::DeadLetters, records, words)
}

fn without_copies(group: &str, waiting: u64, unsent: u64) -> Option<Loss> {
    let first = if waiting > 0 { "mend the problem that `highwater group describe` names, and " } else { "" };
    let words = format!(
        "this gives up {} dead records of share group {group}, because its letters have no copies of them. To keep \
         them, {first}send them to another topic with `highwater group redrive --to`",
        as_many_as(Some(waiting + unsent))
    );
    loss(LossKind::DeadLetters, Some(waiting + unsent), words)
}
