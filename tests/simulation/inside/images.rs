//! Checks that all nodes apply the same entries and get the same images (invariant 5), and that a majority has each
//! entry on its disks before the first node applies it.

use super::model::Partitions;
use super::{commits, forks, raft_store, sections, transitions};
use crate::machine::disk::{self, Mishap};
use crate::machine::host::Host;
use crate::machine::process::ProcessId;
use crate::report;
use highwater_ids::{RaftIndex, TopicPartition};
use highwater_metadata::command::Command;
use highwater_metadata::image::Image;
use highwater_metadata::lineage::Lineage;
use highwater_metadata::raft::change::ImageChange;
use highwater_metadata::raft::types::LogId;
use openraft::EntryPayload;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

thread_local! {
    static UNCLEAN_TOPICS: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
}

/// Says that an operator asks for unclean elections in this topic.
pub fn allow_unclean_election(topic: &str) {
    UNCLEAN_TOPICS.with_borrow_mut(|topics| topics.insert(topic.into()));
}

/// The images of a cluster, in each of its lineages.
#[derive(Default)]
pub(super) struct Timelines(Vec<(Lineage, Timeline)>);

#[derive(Default)]
struct Timeline {
    /// Each image with the entry that has led to it, as the first node showed them.
    images: BTreeMap<RaftIndex, (Option<LogId>, Image)>,
    /// The number of each disk's mishaps when its node last applied an entry.
    mishaps: BTreeMap<Host, usize>,
}

impl Timelines {
    /// Returns whether no node has had this image before.
    pub(super) fn check(&mut self, partitions: &mut Partitions, image: &Image, change: &ImageChange) -> bool {
        let (host, lineage, index) = (ProcessId::current().host(), image.lineage(), image.index);
        let place = self.0.iter().position(|(known, _)| *known == lineage).unwrap_or(self.0.len());
        self.0.extend((place == self.0.len()).then(|| (lineage, Timeline::default())));
        let timeline = &mut self.0[place].1;
        let id = match change {
            ImageChange::Applied { entry, .. } => Some(entry.log_id),
            ImageChange::Loaded(id) => id.inspect(raft_store::check_snapshot),
        };
        let is_new = !timeline.images.contains_key(&index);
        if let Some((first_id, first)) = timeline.images.get(&index) {
            if *first_id != id || first != image {
                let difference = first_difference(&(first_id, first), &(id, image));
                report::fail("images differ", format_args!("{host} at index {index}: {difference}"));
            }
        } else {
            if let ImageChange::Applied { entry, majority } = change {
                timeline.check_stored(&entry.log_id, *majority);
                let command = if let EntryPayload::Normal(command) = &entry.payload { Some(command) } else { None };
                timeline.images.last_key_value().inspect(|(_, (_, before))| check_command(before, command, image));
            }
            image.assert_consistent();
            timeline.images.insert(index, (id, image.clone()));
            take_in(partitions, image);
        }
        if index == *timeline.images.keys().next_back().unwrap_or(&index) {
            timeline.mishaps.insert(host, disk::of(host, |disk| disk.mishaps.len()));
        }
        is_new
    }
}

impl Timeline {
    fn check_stored(&self, id: &LogId, majority: usize) {
        let holders = Host::all().filter(|host| raft_store::has_stored(*host, id)).take(majority).count();
        let is_wiped = |(host, known): &(&Host, &usize)| {
            let is_data = |mishap: &Mishap| matches!(mishap, Mishap::Replaced(mount) if mount == Path::new("/data"));
            disk::of(**host, |disk| disk.mishaps[**known..].iter().any(is_data))
        };
        if holders < majority {
            if holders + self.mishaps.iter().filter(is_wiped).count() < majority {
                report::fail("entry not stored", format_args!("{id} is applied, and only {holders} disks have it"));
            }
            report::excuse("a voter was wiped after it had stored an entry");
        }
    }
}

fn check_command(before: &Image, command: Option<&Command>, after: &Image) {
    report::count("commands checked", 1);
    UNCLEAN_TOPICS.with_borrow(|topics| transitions::check(before, command, after, topics));
    sections::check(before, command, after);
}

/// Shows the newest image to the partitions.
fn take_in(partitions: &mut Partitions, image: &Image) {
    let lineage = image.lineage();
    for topic in image.topics.values() {
        for (number, state) in (0..).zip(&topic.partitions) {
            let id = TopicPartition::new(topic.id, number);
            let (is_new, partition) = (!partitions.contains_key(&id), partitions.entry(id).or_default());
            if let Some(entry) = image.tiers.partitions.get(&id) {
                if is_new {
                    partition.foreign_end = entry.covered_end();
                }
                sections::check_upload(partition, entry);
                partition.deletable_end = partition.deletable_end.max(entry.covered_end());
                let policy = image.configs.of_topic(&topic.name).get("cleanup.policy").cloned();
                partition.was_compacted |= policy.is_some_and(|policy| policy.contains("compact"));
            }
            let purges = image.purges.of(id).iter().map(|purge| purge.offset);
            partition.deletable_end = purges.fold(partition.deletable_end, Ord::max);
            forks::check_positions(partition, image, id);
            sections::check_seal(partition, image, id, state);
            let before = partition.state(lineage).cloned();
            if before.as_ref() == Some(state) {
                continue;
            }
            (partition.topic, partition.topic_id, partition.number) = (topic.name.clone(), topic.id, number);
            before.iter().for_each(|before| forks::check_election(partition, image, before, state));
            for (broker, replica) in &mut partition.replicas {
                replica.has_left |= !state.replicas.contains(broker);
                let has_joined = |before: &_| state.isr.contains(broker) && !transitions::is_eligible(before, *broker);
                replica.has_lost &= !before.as_ref().is_some_and(has_joined);
            }
            let is_late = |broker: &&_| !is_new && before.as_ref().is_none_or(|it| !it.replicas.contains(broker));
            partition.late_replicas.extend(state.replicas.iter().filter(is_late));
            partition.states.retain(|(known, _)| *known != lineage);
            partition.states.push((lineage, state.clone()));
            commits::check_holders(partition, lineage, "after a command");
        }
    }
    // The replicas of a deleted topic may delete their records at any time.
    for (_, partition) in partitions.iter_mut().filter(|(id, _)| image.partition(**id).is_none()) {
        partition.states.retain(|(known, _)| *known != lineage);
        partition.replicas.values_mut().for_each(|replica| replica.has_left = true);
    }
}

fn first_difference(one: &impl std::fmt::Debug, other: &impl std::fmt::Debug) -> String {
    let (one, other) = (format!("{one:#?}"), format!("{other:#?}"));
    let same = one.lines().zip(other.lines()).take_while(|(one, other)| one == other).count();
    let around = |text: &str| String::from_iter(text.lines().skip(same.saturating_sub(4)).take(8).map(str::trim));
    format!("`{}` in place of `{}`", around(&other), around(&one))
}
