//! Finds the groups that would skip records after a reversal, or lose their results.

use super::losses::{Losses, Reversal, describe, topics_of};
use crate::mirrors::links::Links;
use crate::mirrors::local_groups;
use crate::mirrors::retries::retried;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_mirror::check::{Report, Severity};
use highwater_mirror::positions::{self, Positions};
use highwater_mirror::reverse::ReversePlan;
use highwater_mirror::source::client::Source;
use highwater_mirror::sync::selection::Selection;
use highwater_proto::admin::DescribeGroupResponse;
use std::collections::BTreeSet;
use tonic::Status;

/// A committed offset behind the common end, or a share group that may have finished records there. The group would
/// skip the other cluster's records.
pub(super) struct Overrun {
    pub group: String,
    pub partition: (String, i32),
    pub committed: Offset,
    /// The offset at which the group goes on.
    pub target: Offset,
    has_members: bool,
    has_letters_without_copies: bool,
}

impl Reversal<'_> {
    /// Reports on the groups in all reversed partitions. A group's results may be cut even if its input is not.
    pub(super) async fn report_groups(
        &self,
        source: &Source,
        losses: &Losses,
        report: &mut Report,
    ) -> Result<(), Status> {
        let mut theirs = Positions::new();
        if !losses.tails.is_empty() || !losses.backlogs.is_empty() {
            theirs = positions::of_groups(source).await.unwrap_or_else(|error| {
                let problem = format!("The other cluster's offsets are not known: {error}.");
                report.add(Severity::Warning, "groups", "", problem, "Compare them with `highwater mirror verify`.");
                Positions::new()
            });
        }
        report_backlogs(losses, &theirs, report);
        if losses.parted_at.is_empty() && !self.selection.copies_groups() {
            return Ok(());
        }
        let groups = retried(|| self.groups_here()).await?;
        let topics = BTreeSet::from_iter(self.plan.topics.iter().map(|(name, _)| name));
        for group in &groups {
            let (name, is_selected) = (&group.name, self.selection.has_group(&group.name));
            for row in group.partitions.iter().filter(|row| topics.contains(&row.topic)) {
                let (topic, index) = (&row.topic, row.partition);
                let (partition, count) = ((topic.clone(), index), row.queue.as_ref().map_or(0, |it| it.archiving));
                // A consumer fetches ahead of its commits. It would seek forward to the cut, and drop its buffer.
                if !group.members.is_empty() && row.queue.is_none() && losses.parted_at.contains_key(&partition) {
                    report_members(name, report);
                }
                if !group.members.is_empty() && row.queue.is_some() && is_selected {
                    let problem =
                        "It has workers here, which will repeat the jobs that the other cluster's workers do.";
                    let remedy = "Stop them before the reversal. A group that runs here gets no offsets from the link.";
                    report.add(Severity::Warning, "group", name, problem, remedy);
                }
                // Neither the link nor the cut may replace a state with such records.
                if count > 0 && (is_selected || losses.parted_at.contains_key(&partition)) {
                    let problem =
                        format!("It has {count} dead records in {topic}-{index} whose letters are not written yet.");
                    let remedy = "Mend the problem that `highwater group describe` names, or give them up by a reset.";
                    report.add(Severity::Error, "group", name, problem, remedy);
                }
                let is_copied = is_selected && theirs.get(&partition).is_some_and(|it| it.contains_key(name));
                if !losses.tails.is_empty() && !is_copied && row.committed.is_some() {
                    let problem = "It keeps progress that the other cluster's offsets do not replace, but the cut may \
                                   take its results or dead letters.";
                    let remedy =
                        "If it writes to a topic that is cut, move it back with `highwater group reset-offsets`.";
                    report.add(Severity::Warning, "group", name, problem, remedy);
                }
            }
        }
        Ok(())
    }

    async fn groups_here(&self) -> Result<Vec<DescribeGroupResponse>, Status> {
        let names = local_groups::names(&self.links.groups).await?;
        local_groups::describe(&self.links.groups, &names).await.into_iter().collect()
    }

    pub(super) async fn overruns(&self, losses: &Losses) -> Result<Vec<Overrun>, Status> {
        let (image, mut overruns) = (self.links.image(), Vec::new());
        if losses.parted_at.is_empty() {
            return Ok(overruns);
        }
        for group in self.groups_here().await? {
            for row in &group.partitions {
                let partition = (row.topic.clone(), row.partition);
                let (Some(committed), Some(&common_end)) =
                    (row.committed.map(Offset), losses.parted_at.get(&partition))
                else {
                    continue;
                };
                // Another call may have made the cut meanwhile, and the link then copies the other cluster's offsets.
                let is_copied = self.selection.has_group(&group.name)
                    && row.leader_epoch < 0
                    && is_cut(&image, &row.topic, row.partition);
                let waiting_letters = row.queue.as_ref().map_or(0, |queue| queue.archiving);
                // The lag of a share group leaves out the records that it has finished above its start.
                let has_finished_none = row.lag.zip(row.log_end).is_some_and(|(lag, end)| lag >= end - committed.0);
                let has_states = row.queue.is_some() && (waiting_letters > 0 || !has_finished_none);
                if (committed > common_end || has_states) && !is_copied {
                    let letters = group.dead_letters.as_ref();
                    overruns.push(Overrun {
                        group: group.name.clone(),
                        partition,
                        committed,
                        target: committed.min(common_end),
                        has_members: !group.members.is_empty(),
                        has_letters_without_copies: letters
                            .is_some_and(|it| !it.copies_records && it.records != Some(0)),
                    });
                }
            }
        }
        Ok(overruns)
    }
}

/// Dates the reversal after all that the selected groups have done here. A group that has run since that date keeps its
/// own offsets. The coordinators' clocks stamped those commits and rebalances, and this node's clock may be behind them.
pub(crate) async fn date_after_groups(
    links: &Links,
    selection: &Selection,
    plan: &mut ReversePlan,
) -> Result<(), Status> {
    if !selection.copies_groups() {
        return Ok(());
    }
    let stamps = || async {
        let (mut names, mut stamps) = (local_groups::names(&links.groups).await?, Vec::new());
        names.retain(|name| selection.has_group(name));
        for group in local_groups::describe(&links.groups, &names).await {
            let group = group?;
            stamps.extend(group.partitions.iter().filter(|row| row.leader_epoch >= 0).map(|row| row.committed_at_ms));
            stamps.extend(group.rebalances.iter().map(|rebalance| rebalance.at_ms));
        }
        Ok(stamps)
    };
    let after_ms = retried(stamps).await?.into_iter().max().unwrap_or(0).saturating_add(1);
    plan.topics.iter_mut().for_each(|(_, topic)| topic.at_ms = topic.at_ms.max(after_ms));
    Ok(())
}

impl Overrun {
    pub(super) fn report_obstacles(&self, report: &mut Report) {
        if self.has_members {
            report_members(&self.group, report);
        }
        if self.has_letters_without_copies {
            let problem = "Its dead letters have no copies, so after the cut some may name other records.";
            let remedy = "Send them to another topic before the cut, with `highwater group redrive --to`.";
            report.add(Severity::Warning, "group", &self.group, problem, remedy);
        }
    }
}

fn report_members(group: &str, report: &mut Report) {
    let problem = "It has members here, which may have fetched records that the other cluster never got.";
    let remedy = "Stop its consumers, and wait for their sessions to end. They would skip records at the cut.";
    report.add(Severity::Error, "group", group, problem, remedy);
}

fn is_cut(image: &Image, topic: &str, index: i32) -> bool {
    let id = image.topic_ids.get(topic).filter(|id| image.mirrors.is_read_only(**id));
    let partition = id.and_then(|id| image.mirrors.partition(TopicPartition::new(*id, index)));
    partition.filter(|it| !it.has_parted()).and_then(|it| it.reversal).is_some_and(|reversal| reversal.cuts_tail)
}

/// Warns early of the backlogs that a promotion would refuse to leave behind.
fn report_backlogs(losses: &Losses, theirs: &Positions, report: &mut Report) {
    let mut unread = losses.backlogs.clone();
    unread.retain(|id, offsets| theirs.get(id).is_some_and(|groups| groups.values().any(|at| offsets.contains(at))));
    for topic in topics_of(&unread) {
        let (count, offsets) = describe(&unread, topic);
        let problem =
            format!("This cluster has deleted {count} offsets that groups still read in the other one: {offsets}.");
        let remedy =
            "Let them finish there. Or delete the topic here after the reversal, and the link copies all of it.";
        report.add(Severity::Warning, "topic", topic, problem, remedy);
    }
}
