//! Reads the losses of a change from the descriptions of groups, schedules, links and tiered topics.

use super::ranges::in_words;
use highwater_ids::Offset;
use highwater_proto::admin::{
    DescribeGroupResponse, DescribeMirrorsResponse, DescribeTierResponse, GroupPartition, Loss, LossKind, MirrorState,
    Schedule, TierRange,
};
use highwater_text::amounts::thousands;
use highwater_text::quoting::operand;
use highwater_text::words::{listed, named};
use std::collections::BTreeMap;

/// The records that a deletion or a purge removes.
#[derive(Clone, Copy)]
pub struct Removal<'a> {
    pub topic: &'a str,
    /// `None` if the topic itself is deleted.
    pub purged: Option<&'a BTreeMap<i32, Option<Offset>>>,
}

impl Removal<'_> {
    /// Returns the offset below which a partition loses its records; `None` if it loses none.
    pub fn below(self, partition: i32) -> Option<i64> {
        let offset = self.purged.map_or(Some(None), |purged| purged.get(&partition).copied())?;
        Some(offset.map_or(i64::MAX, |offset| offset.0))
    }
}

/// Returns `None` if the loss is known to concern no record.
pub fn loss(kind: LossKind, records: Option<u64>, description: String) -> Option<Loss> {
    (records != Some(0)).then_some(Loss { kind: kind.into(), records, description })
}

pub fn as_many_as(records: Option<u64>) -> String {
    records.map_or_else(|| "an unknown number of".into(), |count| format!("as many as {}", thousands(count)))
}

pub struct Queue {
    pub group: DescribeGroupResponse,
    /// The records of the dead-letter topic that no redrive of the group has passed. Some may be about other topics or
    /// groups. `None` if a leader is silent.
    unsent_letters: Option<u64>,
}

impl Queue {
    /// `redrive` describes the group that holds the progress of this group's redrives.
    pub fn new(group: DescribeGroupResponse, redrive: &DescribeGroupResponse) -> Queue {
        let unsent_letters = group.dead_letters.as_ref().map_or(Some(0), |letters| {
            let rows = redrive.partitions.iter().filter(|row| row.topic == letters.topic);
            let passed: u64 = rows.filter_map(|row| u64::try_from(row.committed? - row.log_start?).ok()).sum();
            Some(letters.records?.saturating_sub(passed))
        });
        Queue { group, unsent_letters }
    }
}

pub fn has_letters(group: &DescribeGroupResponse) -> bool {
    group.dead_letters.as_ref().is_some_and(|letters| letters.records > Some(0))
}

pub fn of_queue(removal: Removal<'_>, Queue { group, unsent_letters }: &Queue) -> Vec<Loss> {
    let (name, topic, mut losses) = (&group.name, removal.topic, Vec::new());
    let rows = || group.partitions.iter().filter(|row| row.topic == topic && row.queue.is_some());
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
    if unsent_letters.is_none() && (loses_originals || letters.topic == topic) {
        losses.extend(unchecked(&[name.as_str()], removal));
    }
    let unsent = unsent_letters.unwrap_or(0);
    if letters.topic == topic {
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

pub fn unchecked(groups: &[&str], removal: Removal<'_>) -> Option<Loss> {
    let words = format!("cannot check whether {} may still need topic {}", named("share group", groups), removal.topic);
    loss(LossKind::Unchecked, None, words)
}

pub fn unwritten(group: &str, records: Option<u64>) -> Option<Loss> {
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

pub fn of_schedule(removal: Removal<'_>, schedule: &Schedule) -> Option<Loss> {
    let Schedule { topic, target, .. } = schedule;
    let records = (!schedule.unknown).then_some(schedule.scheduled + schedule.uncounted);
    if *topic == removal.topic {
        let words =
            format!("this deletes {} scheduled records, which topic {target} will never get", as_many_as(records));
        loss(LossKind::Scheduled, records, words)
    } else if *target == removal.topic && removal.purged.is_none() {
        let words = format!("schedule topic {topic} delivers nothing until its target {target} exists again");
        loss(LossKind::Dependent, None, words)
    } else {
        None
    }
}

/// A mirror is a mere copy only while its link sees the source's records. `links` is `None` if no node tells them.
pub fn of_mirror(name: &str, links: Option<&DescribeMirrorsResponse>) -> Option<Loss> {
    let Some(described) = links else {
        return loss(
            LossKind::Unchecked,
            None,
            format!("cannot check whether topic {name} is a mirror and a last copy"),
        );
    };
    let mut copies = described.links.iter().flat_map(|link| link.topics.iter().map(move |copy| (link, copy)));
    let (link, copy) = copies.find(|(_, copy)| copy.name == name && copy.state() != MirrorState::Promoted)?;
    let has_lag = copy.lag.is_some_and(|lag| lag.records.is_some());
    let is_copied =
        copy.state() == MirrorState::Mirroring && has_lag && copy.reason.is_empty() && link.problems.is_empty();
    let link = &link.name;
    let words = format!(
        "link {link} is paused or has a problem, so {name} may be the only copy of some records. A new copy has only \
         the records that the source has now. To keep these, run `highwater mirror failover {link} {name}`"
    );
    loss(LossKind::LastCopy, None, words).filter(|_| !is_copied)
}

/// Finds the records that the end of tiering deletes. `described` is `None` if the node does not tell.
pub fn of_bucket(topic: &str, described: Option<&DescribeTierResponse>, keeps_fullest: bool) -> Option<Loss> {
    let advice = format!("`highwater tier disable {}` keeps them, if the bucket still has them.", operand(topic));
    let Some(described) = described else {
        let words =
            format!("turning the tiering off deletes the records of {topic} that only the bucket has. {advice}");
        return loss(LossKind::Tiered, None, words);
    };
    let (mut lost, mut fullest, mut is_certain) = (Vec::new(), Vec::new(), true);
    let by_partition = described.disks.chunk_by(|a, b| a.partition == b.partition).chain(std::iter::repeat(&[][..]));
    for (one, disks) in described.partitions.iter().zip(by_partition) {
        // A silent replica may lack all records. Below level 6 any replica may lead next, and its start then counts.
        // A log that ends below the leader's disk is dropped.
        let leader = disks.iter().find(|disk| Some(disk.node) == one.leader);
        let joined = disks.iter().filter(|disk| disk.end.is_none() || disk.end >= leader.and_then(|it| it.start));
        let starts = joined.map(|disk| disk.start).chain([one.log.as_ref().map(|log| log.local_start)]);
        let starts = starts.map(|start| start.unwrap_or(i64::MAX));
        let kept_from = if keeps_fullest { starts.min() } else { starts.max() };
        let end = kept_from.unwrap_or(i64::MAX).min(one.tiered_end);
        if one.start < end {
            let lowest = disks.iter().filter_map(|disk| Some((disk.start?.max(one.start), disk.node))).min();
            if let Some((start, node)) = lowest.filter(|(start, _)| *start < end) {
                fullest.push(format!("node {node} has {topic}-{} from offset {start} on", one.partition));
            }
            lost.push(TierRange { topic: topic.into(), partition: one.partition, start: one.start, end });
            is_certain &= disks.iter().all(|disk| disk.start.is_some());
        }
        // An elected replica may be behind the bucket.
        if let Some(start) = leader.and_then(|it| it.end).map(|own| own.max(end)).filter(|own| *own < one.tiered_end) {
            lost.push(TierRange { topic: topic.into(), partition: one.partition, start, end: one.tiered_end });
        }
    }
    let condition = if is_certain || !keeps_fullest {
        ""
    } else {
        " It waits for the silent replicas, and keeps the records that those have."
    };
    let verb = if is_certain { "deletes" } else { "may delete" };
    let mut words =
        format!("turning the tiering off {verb} {}, which not all replicas have. {advice}{condition}", in_words(&lost));
    if !fullest.is_empty() {
        words += &format!(
            " If the bucket is lost, first leave each partition only its fullest replica with `highwater topic \
             reassign`: {}.",
            listed(&fullest)
        );
    }
    loss(LossKind::Tiered, Some(lost.iter().map(|range| range.end.abs_diff(range.start)).sum()), words)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::{TierDisk, TierPartition};

    #[test]
    fn the_end_of_tiering_counts_only_the_disks_that_stay() {
        let words = |held: [Option<(i64, i64)>; 2]| {
            let disks = (1..).zip(held.map(Option::unzip));
            let disks = disks.map(|(node, (start, end))| TierDisk { node, start, end, ..Default::default() }).collect();
            let partitions = vec![TierPartition { leader: Some(1), tiered_end: 30, ..Default::default() }];
            let described = DescribeTierResponse { partitions, disks, ..Default::default() };
            of_bucket("t", Some(&described), true).map(|loss| loss.description).unwrap_or_default()
        };
        assert_eq!(words([Some((20, 30)), Some((0, 25))]), "");
        assert!(words([Some((20, 30)), None]).contains("may delete offsets 0 to 19"));
        assert!(words([Some((20, 30)), Some((0, 10))]).contains("deletes offsets 0 to 19"));
        assert!(words([Some((0, 10)), None]).contains("deletes offsets 10 to 29"));
    }

    #[test]
    fn silent_links_give_only_a_warning() {
        assert_eq!(of_mirror("t", None).map(|loss| loss.kind()), Some(LossKind::Unchecked));
        assert_eq!(of_mirror("t", Some(&DescribeMirrorsResponse::default())), None);
    }
}
