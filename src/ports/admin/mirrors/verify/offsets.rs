//! Compares the committed offsets of the source's groups with those here.

use super::outcome::Outcome;
use crate::mirrors::links::{LinkTopics, Links};
use crate::mirrors::local_groups;
use highwater_ids::{BrokerId, Offset, TopicPartition};
use highwater_mirror::source::client::Source;
use highwater_mirror::source::metadata::SourceMetadata;
use highwater_mirror::source::offsets::OffsetQuery;
use highwater_mirror::sync::error::SyncError;
use highwater_mirror::sync::groups::GroupOffset;
use highwater_mirror::sync::selection::Selection;
use highwater_mirror::sync::source_groups;
use highwater_proto::admin::DescribeGroupResponse;
use highwater_text::words::named;
use std::collections::{BTreeMap, BTreeSet};

/// The source's offsets in the first round, by group, topic and partition. A running group is always ahead of its copy,
/// so the copy is right once it has reached these.
pub(crate) type FirstSeen = BTreeMap<(String, String, i32), Offset>;

pub(crate) struct OffsetComparison<'a> {
    pub links: &'a Links,
    pub selection: &'a Selection,
    pub source: &'a Source,
    pub metadata: &'a SourceMetadata,
    pub topics: &'a LinkTopics,
}

impl OffsetComparison<'_> {
    pub(crate) async fn run(&self, first_seen: &mut FirstSeen, outcome: &mut Outcome) {
        if !self.selection.copies_groups() {
            return outcome.note("group offsets", "not compared, because the link copies none");
        }
        let confirm = || source_groups::confirm_coordinators(self.source, self.metadata);
        if let Err(error) = confirm().await {
            return outcome.unchecked("group offsets", error);
        }
        let mut unselected = Vec::new();
        for broker in self.metadata.brokers.keys() {
            if let Err(error) = self.of_broker(*broker, first_seen, &mut unselected, outcome).await {
                outcome.unchecked(format!("groups of the source's broker {broker}"), error);
            }
        }
        if let Err(error) = confirm().await {
            outcome.unchecked("group offsets", error);
        }
        if !unselected.is_empty() {
            outcome.note(named("group", &unselected), "not selected by the link, and not compared");
        }
    }

    async fn of_broker(
        &self,
        broker: BrokerId,
        first_seen: &mut FirstSeen,
        unselected: &mut Vec<String>,
        outcome: &mut Outcome,
    ) -> Result<(), SyncError> {
        let listed = source_groups::list(self.source, broker).await?.into_iter();
        let (groups, others): (Vec<_>, Vec<_>) = listed.partition(|group| self.selection.has_group(&group.name));
        unselected.extend(others.into_iter().map(|group| group.name));
        let names = Vec::from_iter(groups.iter().map(|group| group.name.clone()));
        // This cluster is read first, so that no copy is newer than the source's offset.
        let ours = local_groups::describe(&self.links.groups, &names).await;
        let theirs = source_groups::positions(self.source, broker, &groups, false).await?;
        let partitions = theirs.iter().flatten().flat_map(|found| &found.offsets);
        let partitions = partitions.filter(|it| self.topics.contains_key(&it.topic));
        let partitions = Vec::from_iter(BTreeSet::from_iter(partitions.map(|it| (it.topic.clone(), it.partition))));
        let ends = self.source.offsets(self.metadata, &partitions, OffsetQuery::End).await;
        let ends = BTreeMap::from_iter(partitions.into_iter().zip(ends));
        let image = self.links.image();

        for ((name, ours), theirs) in names.iter().zip(ours).zip(theirs) {
            let subject = format!("group {name}");
            let theirs = theirs.map_err(|error| error.to_string());
            let (theirs, ours) = match (theirs, ours.map_err(|status| status.message().to_string())) {
                (Ok(theirs), Ok(ours)) => (theirs, ours),
                (Err(error), _) | (_, Err(error)) => {
                    outcome.unchecked(subject, error);
                    continue;
                }
            };
            for topic in theirs.withheld_topics.iter().filter(|topic| self.topics.contains_key(*topic)) {
                outcome.unchecked(&subject, format!("the source withholds an offset in {topic}"));
            }
            let (mut verdicts, mut is_compared) = (Vec::new(), false);
            for committed in &theirs.offsets {
                let Some(end) = ends.get(&(committed.topic.clone(), committed.partition)) else { continue };
                let Some((topic, mirror)) = self.topics.get(&committed.topic) else { continue };
                let id = TopicPartition::new(*topic, committed.partition);
                let safe = image.before_source_losses(id, committed.offset);
                // The link stores an offset beyond the end as that end.
                let wanted = end.as_ref().map_or(safe, |end| safe.min(*end));
                let key = (name.clone(), committed.topic.clone(), committed.partition);
                let first = *first_seen.entry(key).or_insert(wanted);
                let lowering = || (safe < committed.offset).then(|| (false, committed.lowering(safe)));
                verdicts.extend(judge(committed, first.min(wanted), mirror.is_promoted(), &ours).or_else(lowering));
                is_compared = true;
            }
            outcome.compared.groups += u64::from(is_compared);
            let differences = Vec::from_iter(verdicts.iter().filter(|(is_difference, _)| *is_difference));
            match (differences.as_slice(), verdicts.first()) {
                ([(_, text)], _) => outcome.differs(subject, text),
                ([(_, text), more @ ..], _) => outcome.differs(subject, format!("{text}; {} more differ", more.len())),
                ([], Some((_, text))) => outcome.note(subject, text),
                ([], None) => {}
            }
        }
        Ok(())
    }
}

/// Returns a remark on one offset, and whether it is a difference. The offset here must have reached `lowest`.
fn judge(
    theirs: &GroupOffset,
    lowest: Offset,
    is_promoted: bool,
    ours: &DescribeGroupResponse,
) -> Option<(bool, String)> {
    let GroupOffset { topic, partition, offset, metadata } = theirs;
    let row = ours.partitions.iter().find(|row| row.topic == *topic && row.partition == *partition);
    let there = format!("it is at {offset} in {topic}-{partition} at the source");
    let Some((row, here)) = row.and_then(|row| Some((row, Offset(row.committed?)))) else {
        return Some((true, format!("{there}, and has no offset here")));
    };
    // Copies have no leader epoch.
    let may_have_run = is_promoted || !ours.members.is_empty() || !ours.rebalances.is_empty() || row.leader_epoch >= 0;
    let waiting_letters = row.queue.as_ref().map_or(0, |queue| queue.archiving);
    if waiting_letters > 0 && !is_promoted && ours.members.is_empty() {
        Some((true, format!("{there}, and has {waiting_letters} dead records here whose letters are not written")))
    } else if here < lowest {
        Some((true, format!("{there} and at {here} here, so it would repeat records")))
    } else if here > *offset && may_have_run {
        Some((false, format!("{there}, and has gone on to {here} here")))
    } else if here > *offset {
        Some((true, format!("{there} and at {here} here, so it would skip records")))
    } else {
        let differs = here == *offset && !may_have_run && row.metadata != *metadata;
        differs.then(|| (true, format!("{there} and here, but the commits have different metadata")))
    }
}
