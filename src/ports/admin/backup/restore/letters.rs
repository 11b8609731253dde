//! Sets back the share groups whose dead letters the bucket lacks. Their starts may have passed dead records, and only
//! the letters told which those were.

use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_config::topic_tiering::{COPY_DISABLE, ENABLE};
use highwater_metadata::command::ConfigResource;
use highwater_text::words::named;
use highwater_tier::checkpoint::contents::{Contents, SavedTopic};
use highwater_tier::checkpoint::offsets::{PackedOffsets, PartitionOffset, SHARE_START};
use highwater_tier::checkpoint::supplement::Supplement;
use std::collections::{BTreeMap, BTreeSet};

/// Moves the starts of those groups to the oldest records, unless the operator `keeps_starts`. Returns a warning.
pub(super) fn set_back(contents: &mut Contents, supplement: Option<&Supplement>, keeps_starts: bool) -> Option<String> {
    // The newest offsets are later than these ends.
    let ends = supplement.and_then(|it| it.untiered_ends.as_ref()).filter(|_| !keeps_starts);
    let written = ends.map(|ends| BTreeSet::from_iter(ends.iter().map(|(id, _)| id.topic)));
    let may_have_letters = |topic: &SavedTopic| {
        written.as_ref().is_none_or(|it| it.contains(&topic.id))
            || topic.partitions.iter().any(|it| it.tiered.is_some())
    };
    let topics = BTreeMap::from_iter(contents.topics.iter().map(|topic| (&topic.name, topic)));
    let exposed = BTreeSet::from_iter(contents.configs.iter().filter_map(|(resource, configs)| {
        let ConfigResource::Group(group) = resource else { return None };
        let letters = topics.get(configs.get(DEAD_LETTER_TOPIC.name())?)?;
        (!is_uploading(letters) && may_have_letters(letters)).then_some(group)
    }));
    let mut ahead = BTreeSet::new();
    for saved in contents.offsets.values_mut().flatten().filter(|saved| exposed.contains(&saved.group)) {
        let Some(topic) = topics.get(&saved.topic).filter(|topic| topic.has_tiered_records()) else { continue };
        let oldest = PackedOffsets::from_iter(saved.partitions.iter().map(|one| {
            let partition = usize::try_from(one.partition).ok().and_then(|place| topic.partitions.get(place));
            let start = partition.and_then(|partition| partition.tiered).map_or(0, |entry| entry.start.0);
            if one.metadata == SHARE_START { PartitionOffset { offset: start.min(one.offset), ..one } } else { one }
        }));
        ahead.extend((oldest != saved.partitions).then(|| saved.group.clone()));
        if !keeps_starts {
            saved.partitions = oldest;
        }
    }
    let result = match keeps_starts {
        true => "so with --newest-offsets no redrive can bring back their records",
        false => "so ALL JOBS RUN AGAIN from the oldest record; --newest-offsets gives up the dead records instead",
    };
    let ahead = Vec::from_iter(ahead);
    (!ahead.is_empty())
        .then(|| format!("the dead letters of {} have no backup, {result}", named("share group", &ahead)))
}

fn is_uploading(topic: &SavedTopic) -> bool {
    let is_on = |name: &str| topic.configs.get(name).is_some_and(|value| value == "true");
    is_on(ENABLE.name()) && !is_on(COPY_DISABLE.name())
}
