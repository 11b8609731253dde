//! Warns of the positions that Kafka Streams keeps on its own disks.
//!
//! An instance notes how far its stores have read each changelog, without a leader epoch. No broker can set that back.

use highwater_text::words::named;

/// Returns the warning for those of the topics that are changelogs. The caller names topics that lose records.
pub fn warning<'a>(topics: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let changelogs = Vec::from_iter(topics.into_iter().filter(|topic| topic.ends_with("-changelog")));
    (!changelogs.is_empty()).then(|| {
        format!(
            "Kafka Streams may have local state that is ahead of {}, and would then compute wrong results. Stop all \
             instances of such an application, and delete their state directories (state.dir) before they start here",
            named("topic", &changelogs)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changelogs_are_named() {
        assert_eq!(warning(["orders"]), None);
        let words = warning(["orders", "app-counts-changelog"]).unwrap();
        assert!(words.contains("app-counts-changelog") && !words.contains("orders"), "{words}");
    }
}
