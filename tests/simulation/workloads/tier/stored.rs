//! Looks into the bucket and at the disks, without asking a node.

use super::site::Partition;
use crate::cluster::node::Node;
use crate::machine::bucket::{Bucket, Effect};
use crate::machine::disk;
use crate::report::fail;
use bytes::Bytes;
use highwater_metadata::image::tiers::{ObjectId, TieredPartition};
use highwater_records::batch;
use highwater_tier::backup::checkpoint::format::Checkpoint;
use highwater_tier::backup::checkpoint::{schemas, storage};
use highwater_tier::error::FormatError;
use highwater_tier::objects::manifest::{Manifest, Page, SegmentRef};
use highwater_tier::objects::name::{self, ObjectKind, object_name};
use highwater_tier::objects::state::EndState;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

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
        self.0.get(&directory_of(partition)).copied()
    }
}

/// The files of one partition on one node.
#[derive(Default)]
pub struct LocalLog {
    segments: Vec<Vec<u8>>,
    /// The stored log start. The files of the records below it are removed a little later.
    start: i64,
    /// The stored high watermark, from which a replica goes on after a start.
    pub high_watermark: i64,
    /// Whether the broker has noted damage beside the log.
    pub has_damage: bool,
}

impl LocalLog {
    pub fn of(node: &Node, partition: &Partition) -> LocalLog {
        let (directory, mut log) = (directory_of(partition), LocalLog::default());
        disk::of(node.host, |disk| {
            let (files, row) = (disk.files(), format!("{} {} ", partition.id.topic.0.simple(), partition.id.partition));
            for path in files.iter().filter(|path| path.ends_with("high-watermarks")) {
                let text = String::from_utf8_lossy(disk.content(path, false));
                let stored = text.lines().find_map(|line| line.strip_prefix(&row)?.parse().ok());
                log.high_watermark = log.high_watermark.max(stored.unwrap_or(0));
            }
            for path in files.iter().filter(|path| path.parent().is_some_and(|it| it.ends_with(&directory))) {
                let content = disk.content(path, false);
                if path.ends_with("checkpoint") {
                    let text = String::from_utf8_lossy(content);
                    log.start = text.lines().find_map(|it| it.strip_prefix("log_start ")?.parse().ok()).unwrap_or(0);
                }
                log.has_damage |= path.ends_with("damage");
                log.segments.extend(path.extension().is_some_and(|end| end == "log").then(|| content.to_vec()));
            }
        });
        log
    }

    /// Whether the log has exactly this batch.
    pub fn has(&self, wanted: &[u8]) -> bool {
        self.segments.iter().any(|bytes| {
            let mut batches = batch::batches(bytes).map_while(Result::ok);
            batches.any(|found| found.header.base_offset.0 >= self.start && found.of(bytes) == wanted)
        })
    }
}

fn directory_of(partition: &Partition) -> String {
    format!("{}.{}", partition.name(), partition.id.topic.0.simple())
}

pub fn read_checkpoint(bucket: &Bucket, name: &str) -> Checkpoint {
    Checkpoint::decode(&bucket.objects[name].bytes)
        .unwrap_or_else(|error| fail("checkpoint not whole", format_args!("{name}: {error}")))
}

pub fn newest_checkpoint(bucket: &Bucket) -> Option<(String, Checkpoint)> {
    bucket.below(storage::DIRECTORY).last().map(|(name, _)| (name.clone(), read_checkpoint(bucket, name)))
}

/// Returns a checkpoint as it was first written, also if it has expired since.
pub fn written_checkpoint(bucket: &Bucket, number: u64) -> Option<Checkpoint> {
    let name = storage::name(number);
    bucket.changes.iter().filter(|change| change.name == name).find_map(|change| match &change.effect {
        Effect::Written(bytes) => Checkpoint::decode(bytes).ok(),
        _ => None,
    })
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

/// Returns the number of a checkpoint, or of the checkpoint for which an object of schemas was written.
pub fn checkpoint_number(name: &str) -> Option<u64> {
    let (directory, file) = name.split_once('/')?;
    file.split('-').next()?.parse().ok().filter(|_| [storage::DIRECTORY, schemas::DIRECTORY].contains(&directory))
}

/// An object that is missing or damaged.
pub struct Unusable {
    pub name: String,
    pub problem: String,
    /// The object's row, if it is a segment.
    pub segment: Option<SegmentRef>,
}

impl fmt::Display for Unusable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.problem)
    }
}

/// Returns the segments above the log start that an entry leads to. Fails if another of its objects is unusable.
pub fn segments(bucket: &Bucket, partition: &Partition, entry: &TieredPartition) -> Result<Vec<SegmentRef>, Unusable> {
    let Some(id) = entry.manifest() else { return Ok(Vec::new()) };
    let name = |id, kind| object_name(partition.id, id, kind);
    let manifest = read(bucket, name(id, ObjectKind::Manifest), |bytes| Manifest::decode(bytes))?;
    manifest.state.map(|id| read(bucket, name(id, ObjectKind::State), |bytes| EndState::decode(bytes))).transpose()?;
    let mut segments = Vec::new();
    for page in &manifest.pages {
        segments.extend(read(bucket, name(page.id, ObjectKind::Page), |bytes| Page::decode(bytes))?.segments);
    }
    Ok(segments.into_iter().chain(manifest.segments).filter(|segment| segment.end > entry.start).collect())
}

pub fn read<'a, T>(
    bucket: &'a Bucket,
    name: String,
    decode: impl FnOnce(&'a Bytes) -> Result<T, FormatError>,
) -> Result<T, Unusable> {
    let object = bucket.objects.get(&name).ok_or("it is missing".to_string());
    let decoded = object.and_then(|object| decode(&object.bytes).map_err(|error| error.0));
    decoded.map_err(|problem| Unusable { name, problem, segment: None })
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
