//! The steps of `mirror reverse` that give up records of this cluster.
//!
//! ```text
//! measure: names the losses ─→ the topics become read-only ─→ finish: measures again ─→ moves groups back ─→ cuts
//! ```
//!
//! A tail can grow until its topic is read-only. So the cut is a second step, and covers only what was named.

use super::links::Links;
use super::local_groups;
use highwater_admin_context::errors;
use highwater_ids::{BrokerId, Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_mirror::check::{Report, Severity};
use highwater_mirror::reverse::ReversePlan;
use highwater_mirror::sync::selection::Selection;
use highwater_proto::admin::transactions_server::Transactions;
use highwater_proto::admin::{DescribeTransactionRequest, ListTransactionsRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Request, Status};

/// The wait for the leaders and coordinators of this cluster in each step.
const WAIT_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Offsets by topic and partition.
type Stretches = BTreeMap<(String, i32), Range<Offset>>;

pub(crate) struct Reversal<'a> {
    pub links: &'a Links,
    pub link: &'a str,
    pub plan: &'a ReversePlan,
    pub selection: &'a Selection,
    pub cuts_tail: bool,
    pub cuts_head: bool,
}

#[derive(Default)]
pub(crate) struct Losses {
    /// This cluster's own records behind the common end.
    tails: Stretches,
    /// The oldest records, which the other cluster has deleted.
    heads: Stretches,
    /// The common ends of the partitions that have given out later offsets, also for records that have expired.
    parted_at: BTreeMap<(String, i32), Offset>,
}

/// A committed offset behind the common end, or a share group that may have finished records there. The group would
/// skip the other cluster's records.
struct Overrun {
    group: String,
    partition: (String, i32),
    committed: Offset,
    /// The offset at which the group goes on.
    target: Offset,
    has_members: bool,
    waiting_letters: u64,
    has_letters_without_copies: bool,
}

impl Reversal<'_> {
    /// Adds the losses to the report: as errors where the operator has not consented. Changes nothing.
    pub(crate) async fn measure(&self, report: &mut Report) -> Result<Losses, Status> {
        let losses = retried(|| self.losses()).await?;
        for topic in topics_of(&losses.tails) {
            let (count, offsets) = describe(&losses.tails, topic);
            let problem = format!("The other cluster never got the last {count} offsets: {offsets}.");
            let (severity, remedy) = match self.cuts_tail {
                true => (Severity::Warning, "They are deleted."),
                false => {
                    (Severity::Error, "Stop the producers here, save the records that you need, and add --cut-tail.")
                }
            };
            report.add(severity, "topic", topic, problem, remedy);
        }
        self.report_limits(&losses, report);
        for topic in topics_of(&losses.heads) {
            let (count, offsets) = describe(&losses.heads, topic);
            let problem = format!("The other cluster no longer has the first {count} offsets: {offsets}.");
            let (severity, remedy) = match self.cuts_head {
                true => (Severity::Warning, "They are deleted, because a mirror follows its source's start."),
                false => {
                    (Severity::Error, "A mirror deletes them too. Save the records that you need, and add --cut-head.")
                }
            };
            report.add(severity, "topic", topic, problem, remedy);
        }
        retried(|| self.overruns(&losses)).await?.iter().for_each(|overrun| overrun.report_obstacles(report));
        if let Err(status) = self.warn_of_open_transactions(report).await {
            let problem = format!("The open transactions here are not known: {}.", status.message());
            report.add(Severity::Warning, "link", self.link, problem, "Stop the transactional producers here.");
        }
        Ok(losses)
    }

    /// Names the cuts that cannot be made, and those that take more than the records that differ.
    fn report_limits(&self, losses: &Losses, report: &mut Report) {
        let image = self.links.image();
        for topic in topics_of(&losses.tails).into_iter().chain(topics_of(&losses.heads)) {
            if image.is_protected(topic) {
                let remedy = "Save the records that you need, and set highwater.protected=false.";
                report.add(
                    Severity::Error,
                    "topic",
                    topic,
                    "It is protected, and would lose records.".to_string(),
                    remedy,
                );
            }
        }
        let copy_again = "Save the records that you need, delete the topic here, and let a link copy it again.";
        for (name, id, common_end) in self.plan.partitions() {
            if let Some(refusal) = self.plan.rejoining.get(&id).and(image.require(Feature::MirrorRejoin).err()) {
                report.add(Severity::Error, "topic", name, format!("It cannot be cut: {refusal}."), copy_again);
            }
            let Some(tail) = losses.tails.get(&(name.to_string(), id.partition)) else { continue };
            if image.tiers.partitions.get(&id).is_some_and(|entry| entry.covered_end() > common_end) {
                let problem = "It is tiered beyond the offset where the two clusters part";
                if let Err(refusal) = image.require(Feature::MirrorRejoin) {
                    let problem = format!("{problem}, so it cannot be cut: {refusal}.");
                    report.add(Severity::Error, "topic", name, problem, copy_again);
                } else {
                    let remedy = "The cut takes all of such a partition, and the link copies and uploads it again.";
                    report.add(Severity::Warning, "topic", name, format!("{problem}."), remedy);
                }
            } else if common_end < tail.start && image.schedule_target(name).is_some() {
                let problem = "This cluster has deleted records that may still be pending in the other one.";
                report.add(Severity::Note, "topic", name, problem, "The cut takes all, and the link copies it again.");
            }
        }
    }

    /// The failover has aborted these transactions, and this cluster's coordinators do not know that.
    async fn warn_of_open_transactions(&self, report: &mut Report) -> Result<(), Status> {
        let service = &self.links.transactions;
        let request = ListTransactionsRequest { states: vec!["Ongoing".into()], ..ListTransactionsRequest::default() };
        let listing = service.list(Request::new(request)).await?.into_inner();
        for transactional_id in listing.transactions.into_iter().map(|open| open.transactional_id) {
            let request = DescribeTransactionRequest { transactional_id: transactional_id.clone(), forwarded: false };
            let partitions = service.describe(Request::new(request)).await?.into_inner().partitions;
            let mut topics = self.plan.topics.iter().map(|(name, _)| name);
            if let Some(topic) = topics.find(|name| partitions.iter().any(|partition| partition.topic == **name)) {
                let problem = format!("The transaction of '{transactional_id}' is still open in it.");
                let remedy = "Its records are lost, even if its producer commits. Stop that producer, and send them \
                              again at the other cluster.";
                report.add(Severity::Warning, "topic", topic, problem, remedy);
            }
        }
        if listing.complete { Ok(()) } else { Err(Status::unavailable("not all of them could be listed")) }
    }

    /// Cuts off the named tails of topics that are read-only now. Returns once their leaders have done so.
    pub(crate) async fn finish(&self, named: &Losses, report: &mut Report) -> Result<(), Status> {
        let left = |status: Status| {
            let state = "the topics are read-only mirrors now, but the command did not finish; repeat it";
            Status::new(status.code(), format!("{state}: {}", status.message()))
        };
        self.cut(named, report).await.map_err(left)
    }

    async fn cut(&self, named: &Losses, report: &mut Report) -> Result<(), Status> {
        let frozen = retried(|| self.stopped_losses()).await?;
        let is_named = |id, tail: &Range<Offset>| {
            named.tails.get(id).is_some_and(|named| named.start <= tail.start && tail.end <= named.end)
        };
        if let Some(((topic, _), _)) = frozen.tails.iter().find(|(id, tail)| !is_named(*id, tail)) {
            let (count, offsets) = describe(&frozen.tails, topic);
            return Err(Status::failed_precondition(format!(
                "producers were still writing, so nothing was cut. The other cluster never got the last {count} \
                 offsets of {topic}: {offsets}. Save the records that you need, and use --cut-tail"
            )));
        }
        // The groups go first, because a repeated command could not tell after the cut that their offsets are wrong.
        let mut below_start = Vec::new();
        for overrun in retried(|| self.overruns(named)).await? {
            let Overrun { group, partition: (topic, index), committed, target, .. } = &overrun;
            let problem = match committed > target {
                true => format!("Its offset in {topic}-{index} was {committed}, behind the cut."),
                false => format!("It may have finished records of {topic}-{index} behind the cut."),
            };
            report.add(Severity::Warning, "group", group, problem, &format!("It is moved back to {target}."));
            if self.move_back(&overrun).await? {
                below_start.push(overrun);
            }
        }
        let mut topics = BTreeSet::new();
        for (name, id, _) in self.plan.partitions() {
            if frozen.tails.contains_key(&(name.to_string(), id.partition)) && !self.plan.rejoining.contains_key(&id) {
                topics.insert(name);
            }
        }
        if !topics.is_empty() || !self.plan.rejoining.is_empty() {
            self.links.copier.engine.cut_tails(self.link, self.plan, &topics).await.map_err(errors::of_cutover)?;
            retried(|| self.check_cut()).await?;
        }
        // A coordinator of an older release has put these at the log start, which only the cut has lowered.
        for overrun in &below_start {
            self.move_back(overrun).await?;
        }
        Ok(())
    }

    /// Returns whether the target lies below the log start.
    async fn move_back(&self, overrun: &Overrun) -> Result<bool, Status> {
        let Overrun { group, partition: (topic, index), target, .. } = overrun;
        retried(|| local_groups::reset(&self.links.groups, group, (topic, *index), *target)).await
    }

    async fn check_cut(&self) -> Result<(), Status> {
        match self.losses().await?.tails.keys().next() {
            Some((topic, index)) => Err(Status::unavailable(format!("{topic}-{index} still has its own records"))),
            None => Ok(()),
        }
    }

    /// Fails until each tail has stopped its partition. From then on the link copies no group offsets for it.
    async fn stopped_losses(&self) -> Result<Losses, Status> {
        let (losses, image) = (self.losses().await?, self.links.image());
        for (name, index) in losses.tails.keys() {
            let Some(id) = image.topic_ids.get(name).map(|id| TopicPartition::new(*id, *index)) else { continue };
            let is_copying = image.mirrors.topics.get(&id.topic).is_some_and(|topic| topic.is_copying());
            let is_stopped = image
                .mirrors
                .partition(id)
                .is_some_and(|it| it.has_parted() || it.reversal.is_some_and(|it| it.cuts_tail));
            if is_copying && !is_stopped {
                return Err(Status::unavailable(format!("the leader of {name}-{index} has not reached the source")));
            }
        }
        Ok(losses)
    }

    /// Asks the leaders of all partitions. Fails if one of them does not lead in its newest epoch.
    async fn losses(&self) -> Result<Losses, Status> {
        let (image, mut losses) = (self.links.parts.proven_image().await?, Losses::default());
        let mut by_leader = BTreeMap::<BrokerId, Vec<(&str, TopicPartition, Offset)>>::new();
        for (name, id, common_end) in self.plan.partitions() {
            let leader = image.partition(id).and_then(|it| it.leader).ok_or_else(|| not_led(name, id.partition))?;
            by_leader.entry(leader).or_default().push((name, id, common_end));
        }
        for (leader, partitions) in by_leader {
            let silent = |reason| Status::unavailable(format!("cannot ask broker {leader}: {reason}"));
            let asked = Vec::from_iter(partitions.iter().map(|(_, id, _)| *id));
            let states = self.links.parts.replicas.ask(leader, asked).await.map_err(silent)?;
            let states = BTreeMap::from_iter(states.into_iter().map(|state| (state.partition, state)));
            for (name, id, common_end) in partitions {
                let epoch = image.partition(id).map(|it| it.leader_epoch);
                let state = states.get(&id).filter(|state| state.is_leader && Some(state.leader_epoch) >= epoch);
                let (state, key) =
                    (state.ok_or_else(|| not_led(name, id.partition))?, (name.to_string(), id.partition));
                let mirrored = image.mirrors.partition(id).filter(|_| image.mirrors.is_read_only(id.topic));
                // Until its cut, a partition that rejoins counts like that of a former source.
                let mirrored =
                    mirrored.filter(|it| !it.has_parted() || self.plan.rejoining.get(&id) != Some(&it.attempt));
                let (is_mirror, reversal) = (mirrored.is_some(), mirrored.and_then(|it| it.reversal));
                // The leader cuts at the stored end, which another run may have found.
                let common_end = reversal.map_or(common_end, |it| it.common_end);
                let uploaded = image.tiers.partitions.get(&id).and_then(|entry| entry.stored);
                let last_epoch = uploaded.map_or(state.last_epoch, |it| it.last_epoch.max(state.last_epoch));
                // A topic that is reversed already has the other cluster's records behind the common end.
                let is_own =
                    !is_mirror || reversal.is_some_and(|it| state.log_start < state.log_end && last_epoch < it.epoch);
                let (tail, head_end) = (common_end.max(state.log_start)..state.log_end, state.log_end.min(common_end));
                let head = state.log_start..self.plan.source_starts.get(&id).map_or(head_end, |it| head_end.min(*it));
                losses.parted_at.extend((is_own && state.log_end > common_end).then(|| (key.clone(), common_end)));
                losses.tails.extend((is_own && !tail.is_empty()).then(|| (key.clone(), tail)));
                losses.heads.extend(
                    (!is_mirror && !head.is_empty() && !self.gets_deliveries(&image, name)).then_some((key, head)),
                );
            }
        }
        Ok(losses)
    }

    /// Whether this is a schedule topic whose target is copied too. The other cluster has deleted the records that it has
    /// delivered, and the link follows only once those deliveries are here.
    fn gets_deliveries(&self, image: &Image, topic: &str) -> bool {
        image.schedule_target(topic).and_then(|target| image.topic_ids.get(target)).is_some_and(|target| {
            let mirror = image.mirrors.topics.get(target).filter(|mirror| !mirror.is_promoted());
            self.plan.topics.iter().any(|(_, planned)| planned.topic == *target)
                || mirror.is_some_and(|mirror| mirror.link.as_deref() == Some(self.link))
        })
    }

    async fn overruns(&self, losses: &Losses) -> Result<Vec<Overrun>, Status> {
        let (image, mut overruns) = (self.links.image(), Vec::new());
        if losses.parted_at.is_empty() {
            return Ok(overruns);
        }
        let names = local_groups::names(&self.links.groups).await?;
        for group in local_groups::describe(&self.links.groups, &names).await {
            let group = group?;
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
                        waiting_letters,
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
    fn report_obstacles(&self, report: &mut Report) {
        if self.has_members {
            let problem = "It has members here, and has read records that the other cluster never got.";
            let remedy = "Stop its consumers, and wait for their sessions to end. Its offsets must be moved back.";
            report.add(Severity::Error, "group", &self.group, problem, remedy);
        }
        if self.waiting_letters > 0 {
            let (count, (topic, index)) = (self.waiting_letters, &self.partition);
            let problem = format!("It has {count} dead records in {topic}-{index} whose letters are not written yet.");
            let remedy = "Mend the problem that `highwater group describe` names, or give them up by a reset.";
            report.add(Severity::Error, "group", &self.group, problem, remedy);
        }
        if self.has_letters_without_copies {
            let problem = "Its dead letters have no copies, so after the cut some may name other records.";
            let remedy = "Send them to another topic before the cut, with `highwater group redrive --to`.";
            report.add(Severity::Warning, "group", &self.group, problem, remedy);
        }
    }
}

fn is_cut(image: &Image, topic: &str, index: i32) -> bool {
    let id = image.topic_ids.get(topic).filter(|id| image.mirrors.is_read_only(**id));
    let partition = id.and_then(|id| image.mirrors.partition(TopicPartition::new(*id, index)));
    partition.filter(|it| !it.has_parted()).and_then(|it| it.reversal).is_some_and(|reversal| reversal.cuts_tail)
}

pub(super) fn not_led(topic: &str, index: i32) -> Status {
    Status::unavailable(format!("{topic}-{index} has no leader; retry"))
}

fn topics_of(stretches: &Stretches) -> BTreeSet<&str> {
    stretches.keys().map(|(topic, _)| topic.as_str()).collect()
}

/// Returns the number of a topic's offsets, and for example "50 to 59 of partition 0".
fn describe(stretches: &Stretches, topic: &str) -> (i64, String) {
    let own = stretches.range((topic.to_string(), 0)..=(topic.to_string(), i32::MAX));
    let texts = own.clone().map(|((_, index), it)| format!("{} to {} of partition {index}", it.start, it.end.0 - 1));
    (own.map(|(_, it)| it.end - it.start).sum(), Vec::from_iter(texts).join(", "))
}

/// Repeats a step while a leader or a coordinator is unavailable.
pub(super) async fn retried<T, F: Future<Output = Result<T, Status>>>(step: impl Fn() -> F) -> Result<T, Status> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match step().await {
            Err(status) if status.code() == tonic::Code::Unavailable && Instant::now() < deadline => {}
            outcome => return outcome,
        }
        sleep(RETRY_PAUSE).await;
    }
}
