//! Sets back the share groups whose dead letters the bucket lacks. Their starts may have passed dead records, and only
//! the letters told which those were.

use crate::backup::checkpoint::contents::{Contents, SavedTopic};
use crate::backup::checkpoint::offsets::{PackedOffsets, PartitionOffset, SHARE_START};
use crate::backup::checkpoint::supplement::Supplement;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_config::topic_tiering::{COPY_DISABLE, ENABLE};
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_text::words::named;
use std::collections::{BTreeMap, BTreeSet};

/// Moves the starts of those groups to the oldest records, unless the operator `keeps_starts`. Returns a warning.
pub fn set_back(contents: &mut Contents, supplement: &Supplement, keeps_starts: bool) -> Option<String> {
    // The newest offsets are later than these ends.
    let ends = supplement.untiered_ends.as_ref().filter(|_| !keeps_starts);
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

/// Warns the share groups that write their letters to a restored `topic`, or did so at the checkpoint. They stay past
/// the dead records, because only the operator can decide whether those are worth repeating all jobs.
pub fn warning(image: &Image, saved: &Contents, topic: &str) -> Option<String> {
    let config = DEAD_LETTER_TOPIC.name();
    let share_groups = image.groups.groups.keys().filter(|group| image.share_group(group).is_some());
    let exposed = Vec::from_iter(share_groups.filter(|&group| {
        let former = saved.configs.get(&ConfigResource::Group(group.clone())).and_then(|configs| configs.get(config));
        image.configs.own_of_group(group)(config) == Some(topic) || former.is_some_and(|former| former == topic)
    }));
    (!exposed.is_empty()).then(|| {
        format!(
            "DEAD LETTERS of {} that were not uploaded by this checkpoint do not return, and no redrive finds a record \
             without its letter; to deliver those records again, together with all finished jobs, stop the workers and \
             run `highwater group reset-offsets GROUP --all-topics --to-earliest --execute`",
            named("share group", &exposed)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_present_and_former_groups_of_a_dead_letter_topic_are_named() {
        let (mut image, mut saved) = (Image::default(), Contents::default());
        let config = DEAD_LETTER_TOPIC.name().to_string();
        for group in ["a", "b"] {
            image.mark_lost_group(group, true);
            image.configs.change(&ConfigResource::Group(group.into()), [(&config, Some(&format!("dlq.{group}")))]);
        }
        saved.configs.entry(ConfigResource::Group("b".into())).or_default().insert(config, "dlq.old".into());
        assert!(warning(&image, &saved, "dlq.a").unwrap().contains("of share group a that"));
        assert!(warning(&image, &saved, "dlq.old").unwrap().contains("of share group b that"));
        assert_eq!(warning(&image, &saved, "jobs"), None);
    }
}
