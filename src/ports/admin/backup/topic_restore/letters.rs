//! Warns that a restored dead-letter topic lacks its newest letters. Their share groups stay past the dead records, and
//! only the operator can decide whether those are worth repeating all jobs.

use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_text::words::named;
use highwater_tier::checkpoint::contents::Contents;

/// Names the share groups that write their letters to `topic`, or did so at the checkpoint.
pub(super) fn warning(image: &Image, saved: &Contents, topic: &str) -> Option<String> {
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
