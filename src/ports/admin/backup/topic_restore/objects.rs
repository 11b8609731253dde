//! Runs the copies of a restored topic's objects, and reports their progress.

use crate::context::errors;
use crate::context::progress::{Progress, refused};
use futures::{FutureExt, StreamExt, stream};
use highwater_ids::{TopicId, TopicPartition};
use highwater_proto::admin::RestoreResponse;
use highwater_tier::backup::checkpoint::contents::SavedTopic;
use highwater_tier::backup::restore::topic::PartitionCopy;
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::error::TierError;
use highwater_tier::objects::manifest::Manifest;
use highwater_tier::objects::name::ObjectKind;
use highwater_tier::objects::uncached::Objects;
use tonic::Status;

/// Objects that are copied at a time. Each is held in memory.
const OBJECTS_AT_ONCE: usize = 4;

/// Returns the topic with its new id and the entries of the copy, and the segments that failed their checksums.
pub(crate) async fn run(
    bucket: &Bucket,
    source: &SavedTopic,
    target: TopicId,
    allows_damage: bool,
    progress: &Progress<RestoreResponse>,
) -> Result<(SavedTopic, u64), Status> {
    let mut topic = SavedTopic { id: target, ..source.clone() };
    let total: u64 = source.partitions.iter().filter_map(|one| one.tiered?.stored).map(|stored| stored.segments).sum();
    let (mut done, mut damaged) = (0, 0);
    for (number, partition) in (0..).zip(&mut topic.partitions) {
        let Some(entry) = &mut partition.tiered else { continue };
        let Some(stored) = &mut entry.stored else { continue };
        let (from, to) = (TopicPartition::new(source.id, number), TopicPartition::new(target, number));
        let copy = PartitionCopy { client: bucket.client().clone(), from, to, allows_damage };
        let (manifest, objects) = copy.list(*stored, entry.start).await.map_err(failure)?;
        let mut work = Vec::new();
        for object in objects {
            let copy = copy.clone();
            work.push(async move { copy.client.run(copy.clone().transfer(object)).await }.boxed());
        }
        let mut results = stream::iter(work).buffer_unordered(OBJECTS_AT_ONCE);
        while let Some(result) = results.next().await {
            let is_whole = result.ok_or_else(errors::stopping)?.map_err(failure)?;
            (done, damaged) = (done + 1, damaged + u64::from(!is_whole));
            progress.step("objects copied", done, done.max(total as usize)).await;
        }
        if let Some(manifest) = manifest {
            stored.state = manifest.state;
            let bytes = Manifest { partition: to, ..manifest }.encode();
            Objects::new(&copy.client, to)
                .put(stored.manifest, ObjectKind::Manifest, vec![bytes])
                .await
                .map_err(failure)?;
        }
    }
    Ok((topic, damaged))
}

fn failure(error: TierError) -> Status {
    match error.damaged_object() {
        Some(object) => refused(format!(
            "the object {object} is missing or damaged; try another --checkpoint, or restore the rest with --allow-damage"
        )),
        None => refused(error),
    }
}
