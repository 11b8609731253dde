//! Keeps a promotion from skipping old records that only the source has.

use super::links::Links;
use super::promotion::RETRY_PAUSE;
use highwater_metadata::image::mirrors::Link;
use highwater_mirror::backlog::{self, Backlog};
use highwater_text::words::named;
use std::collections::BTreeSet;
use tokio::time::{Instant, sleep};

/// Fails if a group has yet to read such records. Returns a warning if they have no known reader.
pub(super) async fn check(
    links: &Links,
    link: &Link,
    names: &[String],
    deadline: Instant,
) -> Result<Option<String>, String> {
    let source = links.copier.engine.source(link);
    let backlogs = loop {
        match backlog::find(&links.copier.context, &source, names).await {
            Ok(backlogs) => break backlogs,
            Err(error) if error.is_denial() || Instant::now() >= deadline => return Err(error.to_string()),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    };
    let (read, unread): (Vec<_>, Vec<_>) = backlogs.into_iter().partition(|it| it.readers.is_empty());
    let Some(missing) = describe(&unread) else {
        return Ok(describe(&read).map(|it| format!("{it}; save them before you reverse or give up the source")));
    };
    let readers = Vec::from_iter(BTreeSet::from_iter(unread.iter().flat_map(|it| &it.readers)));
    Err(format!(
        "{missing}, and {} would skip them. To get them, delete such a topic here; the link copies all of it again if \
         its --topics select it. Or let the groups read them at the source, or reset their offsets there",
        named("group", &readers)
    ))
}

fn describe(backlogs: &[Backlog]) -> Option<String> {
    let Backlog { partition: (topic, index), offsets, .. } = backlogs.first()?;
    let topics = Vec::from_iter(BTreeSet::from_iter(backlogs.iter().map(|it| &it.partition.0)));
    let (topics, first, last) = (named("topic", &topics), offsets.start, offsets.end.0 - 1);
    Some(format!("only the source has the oldest records of {topics}, such as {first} to {last} of {topic}-{index}"))
}
