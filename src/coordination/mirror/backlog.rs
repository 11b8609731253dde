//! Finds old records that a former source has deleted, and that its new source keeps. A link copies only newer ones.
//!
//! Two sites delete their segments at different times. So records that retention is about to take are no backlog.

use crate::source::client::Source;
use crate::source::error::SourceError;
use crate::source::metadata::SourceMetadata;
use crate::source::offsets::OffsetQuery;
use crate::sync::context::SyncContext;
use crate::sync::error::SyncError;
use crate::{memory, positions};
use futures::future::try_join_all;
use highwater_config::topic::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS};
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_records::batch::BatchHeader;
use std::ops::Range;

const READS_AT_ONCE: usize = 16;

#[derive(Clone, Debug)]
pub struct Backlog {
    pub partition: (String, i32),
    pub offsets: Range<Offset>,
    /// The source's groups that have yet to read some of it.
    pub readers: Vec<String>,
    /// A limit of the size may explain the difference.
    may_be_surplus: bool,
}

/// Looks at the reversed partitions of these mirror topics, whose configs must be the source's.
pub async fn find(context: &SyncContext, source: &Source, names: &[String]) -> Result<Vec<Backlog>, SyncError> {
    let (image, mut ids, mut asked) = (context.quorum.image(), Vec::new(), Vec::new());
    for topic in names.iter().filter_map(|name| image.topic_by_name(name)) {
        for id in (0..).take(topic.partitions.len()).map(|index| TopicPartition::new(topic.id, index)) {
            if image.mirrors.partition(id).is_some_and(|it| it.reversal.is_some() && !it.is_writable) {
                ids.push(id);
                asked.push((topic.name.clone(), id.partition));
            }
        }
    }
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    // Our starts are read first, so that they cannot have followed later ones of the source.
    let logs = context.groups.readable(ids.clone()).await;
    let metadata = source.metadata(Some(names)).await?;
    let starts = source.offsets(&metadata, &asked, OffsetQuery::Start).await;
    let (mut gaps, mut backlogs) = (Vec::new(), Vec::new());
    for ((id, (name, index)), start) in ids.into_iter().zip(asked).zip(starts) {
        let log = logs.get(&id).ok_or_else(|| SyncError::Local(format!("{name}-{index} has no leader here")))?;
        let offsets = start?..log.start;
        if !offsets.is_empty() {
            let is_small = offsets.end - offsets.start <= log.end - log.start;
            let may_be_surplus = is_small && limit(&image, &name, RETENTION_BYTES.name()).is_some();
            gaps.push(Backlog { partition: (name, index), offsets, readers: Vec::new(), may_be_surplus });
        }
    }
    for gaps in gaps.chunks(READS_AT_ONCE) {
        let reads = Vec::from_iter(gaps.iter().map(|gap| gap.is_kept(&image, source, &metadata)));
        let kept = try_join_all(reads).await?;
        backlogs.extend(gaps.iter().zip(kept).filter(|(_, is_kept)| *is_kept).map(|(gap, _)| gap.clone()));
    }
    if backlogs.is_empty() {
        return Ok(backlogs);
    }
    let mut positions = positions::of_groups(source).await?;
    for backlog in &mut backlogs {
        let mut groups = positions.remove(&backlog.partition).unwrap_or_default();
        groups.retain(|_, at| *at < backlog.offsets.end && (*at > backlog.offsets.start || !backlog.may_be_surplus));
        backlog.readers = groups.into_keys().collect();
    }
    backlogs.retain(|backlog| !backlog.may_be_surplus || !backlog.readers.is_empty());
    Ok(backlogs)
}

/// Returns the link's reversed topics that are copied without an obstacle.
pub(crate) fn watched_topics(image: &Image, link: &str) -> Vec<String> {
    let names = image.mirrors.topics_of(link).filter_map(|(id, mirror)| {
        let name = &image.topic(id)?.name;
        let is_reversed = mirror.partitions.iter().any(|it| it.reversal.is_some());
        (is_reversed && mirror.is_copying() && mirror.obstacle(name).is_none()).then(|| name.clone())
    });
    names.collect()
}

/// Words the backlogs as a problem of their link, because its lag does not count them.
pub(crate) fn problem(backlogs: &[Backlog]) -> Option<String> {
    let Backlog { partition: (topic, index), offsets, .. } = backlogs.first()?;
    Some(format!(
        "a failover would lose old records that only the source has ({} to {} of {topic}-{index}, and in {} more \
         partitions); to get them, delete such a topic here, and the link copies all of it again if its --topics \
         select it",
        offsets.start,
        offsets.end.0 - 1,
        backlogs.len() - 1
    ))
}

impl Backlog {
    /// Whether the source has batches at these offsets, and the last one has not expired.
    async fn is_kept(&self, image: &Image, source: &Source, metadata: &SourceMetadata) -> Result<bool, SourceError> {
        let (_memory, (topic, index)) = (memory::for_probe(), &self.partition);
        let expiry_ms = limit(image, topic, RETENTION_MS.name()).map(|ms| clock::wall_ms().saturating_sub(ms));
        let last = source.read(metadata, topic, *index, self.offsets.end + -1, 1).await?;
        if BatchHeader::parse(&last).is_ok_and(|it| expiry_ms.is_some_and(|ms| (0..ms).contains(&it.max_timestamp_ms)))
        {
            return Ok(false);
        }
        let first = source.read(metadata, topic, *index, self.offsets.start, 1).await?;
        Ok(!BatchHeader::parse(&first).is_ok_and(|it| it.base_offset >= self.offsets.end))
    }
}

/// Returns a limit of a copy's retention. A link sets those on the topic itself.
fn limit(image: &Image, topic: &str, config: &str) -> Option<i64> {
    let configs = image.configs.of_topic(topic);
    let deletes = configs.get(CLEANUP_POLICY.name()).is_none_or(|policy| policy.contains("delete"));
    configs.get(config)?.parse::<i64>().ok().filter(|limit| deletes && *limit >= 0)
}
