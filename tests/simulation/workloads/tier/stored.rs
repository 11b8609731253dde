//! Looks into the bucket and at the disks, without asking a node.

use super::site::Partition;
use crate::cluster::node::Node;
use crate::machine::bucket::Bucket;
use crate::machine::disk;
use crate::report::fail;
use highwater_metadata::image::tiers::{ObjectId, TieredPartition};
use highwater_records::batch;
use highwater_tier::checkpoint::format::Checkpoint;
use highwater_tier::checkpoint::storage;
use highwater_tier::manifest::{Manifest, Page, SegmentRef};
use highwater_tier::name::{self, ObjectKind, object_name};
use std::collections::{BTreeMap, BTreeSet};

/// The first offset of each log on one node's disks, by the name of the log's directory.
pub struct LocalStarts(BTreeMap<String, i64>);

impl LocalStarts {
    pub fn of(node: &Node) -> LocalStarts {
        let mut starts = BTreeMap::new();
        for path in disk::of(node.host, |disk| disk.files()) {
            let mut parts = path.iter().rev().filter_map(|part| part.to_str());
            let base = parts.next().and_then(|name| name.strip_suffix(".log")?.parse::<i64>().ok());
            if let Some((base, directory)) = base.zip(parts.next()) {
                let start = starts.entry(directory.to_string()).or_insert(base);
                *start = base.min(*start);
            }
        }
        LocalStarts(starts)
    }

    /// Returns `None` if the node has no log of the partition.
    pub fn get(&self, partition: &Partition) -> Option<i64> {
        self.0.get(&format!("{}.{}", partition.name(), partition.id.topic.0.simple())).copied()
    }
}

pub fn read_checkpoint(bucket: &Bucket, name: &str) -> Checkpoint {
    Checkpoint::decode(&bucket.objects[name].bytes)
        .unwrap_or_else(|error| fail("checkpoint not whole", format_args!("{name}: {error}")))
}

pub fn newest_checkpoint(bucket: &Bucket) -> Option<(String, Checkpoint)> {
    bucket.below(storage::DIRECTORY).last().map(|(name, _)| (name.clone(), read_checkpoint(bucket, name)))
}

/// Returns the partition's entry, or `None` if the checkpoint has the topic untiered or not at all.
pub fn entry_in(checkpoint: &Checkpoint, partition: &Partition) -> Option<TieredPartition> {
    let topic = checkpoint.contents.topics.iter().find(|topic| topic.id == partition.id.topic)?;
    let is_tiered = topic.configs.get("remote.storage.enable").is_some_and(|value| value == "true");
    is_tiered.then(|| topic.partitions[partition.id.partition as usize].tiered.unwrap_or_default())
}

/// Returns each group's offset for the partition.
pub fn commits_in(checkpoint: &Checkpoint, partition: &Partition) -> BTreeMap<String, i64> {
    let of_topic = checkpoint.contents.offsets.values().flatten().filter(|offsets| offsets.topic == partition.topic);
    of_topic.filter_map(|offsets| Some((offsets.group.clone(), offsets.partitions.iter().next()?.offset))).collect()
}

/// Returns the segments above the log start that an entry leads to. Fails if another of its objects is unusable.
pub fn segments(bucket: &Bucket, partition: &Partition, entry: &TieredPartition) -> Result<Vec<SegmentRef>, String> {
    let Some(id) = entry.manifest() else { return Ok(Vec::new()) };
    let manifest = Manifest::decode(object(bucket, partition, id, ObjectKind::Manifest)?).map_err(|error| error.0)?;
    manifest.state.map(|state| object(bucket, partition, state, ObjectKind::State)).transpose()?;
    let mut segments = Vec::new();
    for page in &manifest.pages {
        let page = Page::decode(object(bucket, partition, page.id, ObjectKind::Page)?).map_err(|error| error.0)?;
        segments.extend(page.segments);
    }
    Ok(segments.into_iter().chain(manifest.segments).filter(|segment| segment.end > entry.start).collect())
}

pub fn object<'a>(
    bucket: &'a Bucket,
    partition: &Partition,
    id: ObjectId,
    kind: ObjectKind,
) -> Result<&'a bytes::Bytes, String> {
    let name = object_name(partition.id, id, kind);
    bucket.objects.get(&name).map(|object| &object.bytes).ok_or_else(|| format!("{name} is missing"))
}

/// Returns the offsets that the batches of each segment object cover, whether a manifest lists it or not.
pub fn uploaded(bucket: &Bucket, partition: &Partition) -> Vec<(ObjectId, BTreeSet<i64>)> {
    let objects = bucket.below(&name::directory(partition.id));
    let segments = objects.filter_map(|(name, object)| match name::parse(name)? {
        (id, ObjectKind::Segment) => Some((id, offsets_in(&object.bytes).collect())),
        _ => None,
    });
    segments.collect()
}

/// Returns the offsets that the intact batches at the beginning of `bytes` cover.
pub fn offsets_in(bytes: &[u8]) -> impl Iterator<Item = i64> {
    let batches = batch::batches(bytes).map_while(Result::ok);
    let intact = batches.take_while(|found| batch::compute_crc(found.of(bytes)) == found.header.crc);
    intact.flat_map(|found| found.header.base_offset.0..found.header.end_offset().0)
}
