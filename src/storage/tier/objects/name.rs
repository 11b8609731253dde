//! The names of a partition's objects: `topics/<topic id>/<partition>/<revision>-<random>.<kind>`.
//!
//! The revision has 20 digits, so that a listing returns the objects in the order of their revisions.

use highwater_ids::TopicPartition;
use highwater_metadata::image::tiers::ObjectId;
use highwater_platform::random;

/// The directory with the objects of all partitions.
pub const TOPICS_DIRECTORY: &str = "topics";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKind {
    Segment = 1,
    Page = 2,
    State = 3,
    Manifest = 4,
}

impl ObjectKind {
    const ALL: [ObjectKind; 4] = [ObjectKind::Segment, ObjectKind::Page, ObjectKind::State, ObjectKind::Manifest];

    pub(crate) fn extension(self) -> &'static str {
        match self {
            ObjectKind::Segment => "segment",
            ObjectKind::Page => "page",
            ObjectKind::State => "state",
            ObjectKind::Manifest => "manifest",
        }
    }
}

pub fn new_id(revision: u64) -> ObjectId {
    ObjectId { revision, random: random::between(0..u64::MAX) }
}

pub fn directory(partition: TopicPartition) -> String {
    format!("{TOPICS_DIRECTORY}/{}/{}", partition.topic, partition.partition)
}

pub fn object_name(partition: TopicPartition, id: ObjectId, kind: ObjectKind) -> String {
    format!("{}/{:020}-{:016x}.{}", directory(partition), id.revision, id.random, kind.extension())
}

/// Parses an object's name, with or without its directory. Returns `None` for names that Highwater does not make.
pub fn parse(name: &str) -> Option<(ObjectId, ObjectKind)> {
    let (stem, extension) = name.rsplit('/').next()?.split_once('.')?;
    let (revision, random) = stem.split_once('-')?;
    let id = ObjectId { revision: revision.parse().ok()?, random: u64::from_str_radix(random, 16).ok()? };
    let kind = ObjectKind::ALL.into_iter().find(|kind| kind.extension() == extension)?;
    (stem == format!("{:020}-{:016x}", id.revision, id.random)).then_some((id, kind))
}
