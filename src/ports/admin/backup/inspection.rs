//! Inspects all partitions of a checkpoint, and reports the progress and the damage.

use crate::context::errors;
use crate::context::progress::{Progress, refused};
use futures::{FutureExt, StreamExt, stream};
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::image::tiers::TieredPartition;
use highwater_proto::admin::{RestoreDamage, RestoreResponse};
use highwater_text::words::{counted, named};
use highwater_tier::backup::checkpoint::contents::SavedTopic;
use highwater_tier::backup::inspection::{NAMED_MAX, inspect};
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::error::TierError;
use highwater_tier::partition::retention::Retention;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tonic::Status;

/// Partitions that are inspected at a time. Each holds its listing in memory.
const PARTITIONS_AT_ONCE: usize = 8;

#[derive(Default)]
pub(crate) struct Findings {
    /// The first of the missing and damaged objects.
    pub damage: Vec<RestoreDamage>,
    pub damaged_objects: u64,
    pub damaged_topics: BTreeSet<String>,
    /// The bytes that retention would delete at once, by topic.
    pub expired: BTreeMap<String, u64>,
}

/// Fails if the bucket does, because nothing is known then.
pub(crate) async fn run(
    bucket: &Bucket,
    topics: &[SavedTopic],
    retentions: &BTreeMap<TopicId, Retention>,
    progress: Option<&Progress<RestoreResponse>>,
) -> Result<Findings, Status> {
    let (mut work, mut topics) = (Vec::new(), Vec::from_iter(topics));
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    for topic in topics {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let Some(entry) = partition.tiered.filter(TieredPartition::has_records) else { continue };
            let (client, name) = (bucket.client().clone(), topic.name.clone());
            let (id, retention) = (TopicPartition::new(topic.id, number), retentions.get(&topic.id).copied());
            work.push(
                async move { (name, number, client.run(inspect(client.clone(), id, entry, retention)).await) }.boxed(),
            );
        }
    }
    let (total, mut done, mut findings) = (work.len(), 0, Findings::default());
    let mut results = stream::iter(work).buffered(PARTITIONS_AT_ONCE);
    while let Some((topic, partition, found)) = results.next().await {
        let found = found.ok_or_else(errors::stopping)?.map_err(refused)?;
        for (error, offsets) in found.errors {
            findings.note(&topic, partition, &error, offsets)?;
        }
        findings.damaged_objects += found.unnamed;
        if found.expired_bytes > 0 {
            *findings.expired.entry(topic).or_default() += found.expired_bytes;
        }
        done += 1;
        if let Some(progress) = progress {
            progress.step("partitions checked", done, total).await;
        }
    }
    Ok(findings)
}

impl Findings {
    /// Fails if the error is one of the bucket, and says nothing about an object.
    fn note(&mut self, topic: &str, partition: i32, error: &TierError, offsets: Range<Offset>) -> Result<(), Status> {
        let object = error.damaged_object().ok_or_else(|| refused(error))?.to_string();
        let problem = match error {
            TierError::Damaged { reason, .. } => format!("is damaged: {reason}"),
            _ => "is missing".to_string(),
        };
        self.damaged_objects += 1;
        self.damaged_topics.insert(topic.to_string());
        if self.damage.len() < NAMED_MAX {
            let (start, end) = (offsets.start.0, offsets.end.0);
            self.damage.push(RestoreDamage { topic: topic.to_string(), partition, start, end, object, problem });
        }
        Ok(())
    }

    pub(crate) fn loss(&self) -> String {
        let topics = named("topic", &Vec::from_iter(&self.damaged_topics));
        let verb = if self.damaged_objects == 1 { "is" } else { "are" };
        format!("{} of {topics} {verb} missing or damaged in the bucket", counted(self.damaged_objects, "object"))
    }
}
