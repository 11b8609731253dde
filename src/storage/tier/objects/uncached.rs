//! Downloads and checks the objects of one partition, without a cache.

use super::frame;
use super::manifest::{Manifest, Page, PageRef, SegmentRef};
use super::name::{self, ObjectKind, object_name};
use super::segment::{Trailer, chunk_range, compare_checksum};
use super::state::EndState;
use crate::error::{FormatError, TierError};
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use highwater_ids::TopicPartition;
use highwater_metadata::image::tiers::{ObjectId, TierSummary};
use highwater_platform::bucket::BucketClient;
use std::ops::Range;

/// A manifest of this size leads to a billion segments.
const LIST_BYTES_MAX: u64 = 64 << 20;
/// The state of two million producers, more than a log remembers.
pub(crate) const STATE_BYTES_MAX: u64 = 384 << 20;
/// The bytes of one request while a chunk is checked in pieces. No piece is larger.
pub(crate) const WINDOW_BYTES: u64 = 1 << 20;

#[derive(Clone)]
pub struct Objects {
    pub(crate) client: BucketClient,
    partition: TopicPartition,
}

impl Objects {
    pub fn new(client: &BucketClient, partition: TopicPartition) -> Objects {
        Objects { client: client.clone(), partition }
    }

    pub async fn manifest(&self, id: ObjectId) -> Result<Manifest, TierError> {
        self.load(id, ObjectKind::Manifest, LIST_BYTES_MAX, |bytes| match Manifest::decode(bytes)? {
            manifest if manifest.partition == self.partition => Ok(manifest),
            other => Err(FormatError(format!("it belongs to partition {}", other.partition))),
        })
        .await
    }

    /// Returns the newest manifest after that of `stored`, without the segments above its end. Returns `None` if the
    /// bucket has no records below that end any more.
    pub(crate) async fn later_manifest(&self, stored: TierSummary) -> Result<Option<Manifest>, TierError> {
        let Some(id) = self.newest_manifest_after(stored.manifest).await? else { return Ok(None) };
        let mut manifest = self.manifest(id).await?;
        manifest.pages.retain(|page| page.base < stored.end);
        manifest.segments.retain(|segment| segment.base < stored.end);
        Ok(Some(manifest).filter(|manifest| !manifest.pages.is_empty() || !manifest.segments.is_empty()))
    }

    pub(crate) async fn newest_manifest_after(&self, manifest: ObjectId) -> Result<Option<ObjectId>, TierError> {
        let after = object_name(self.partition, manifest, ObjectKind::Manifest);
        let listing = self.client.list(&name::directory(self.partition), Some(&after)).await?;
        let newest = listing.iter().filter_map(|one| name::parse(&one.name)).rfind(|one| one.1 == ObjectKind::Manifest);
        Ok(newest.map(|(id, _)| id))
    }

    pub async fn page(&self, listed: &PageRef) -> Result<Page, TierError> {
        self.load(listed.id, ObjectKind::Page, LIST_BYTES_MAX, |bytes| match Page::decode(bytes)? {
            page if PageRef::of(listed.id, &page) == *listed => Ok(page),
            _ => Err(FormatError::new("it is not the page that the manifest lists")),
        })
        .await
    }

    pub async fn state(&self, id: ObjectId) -> Result<EndState, TierError> {
        self.load(id, ObjectKind::State, STATE_BYTES_MAX, |bytes| EndState::decode(bytes)).await
    }

    /// Returns all segments that a manifest leads to, the oldest first.
    pub async fn segments(&self, manifest: &Manifest) -> Result<Vec<SegmentRef>, TierError> {
        let mut segments = Vec::new();
        for page in &manifest.pages {
            segments.extend(self.page(page).await?.segments);
        }
        segments.extend(&manifest.segments);
        Ok(segments)
    }

    /// Returns the trailer and the batches of a segment, with one request.
    pub(crate) async fn whole_segment(&self, segment: &SegmentRef) -> Result<(Trailer, Bytes), TierError> {
        self.load(segment.id, ObjectKind::Segment, segment.object_bytes(), |bytes| Trailer::split(segment, bytes)).await
    }

    pub(crate) async fn trailer(&self, segment: &SegmentRef) -> Result<Trailer, TierError> {
        let bytes = self.range(segment, segment.bytes..segment.object_bytes()).await?;
        Trailer::of(segment, &bytes).map_err(|reason| self.damaged(segment.id, ObjectKind::Segment, reason))
    }

    pub(crate) async fn chunk(&self, segment: &SegmentRef, trailer: &Trailer, number: u64) -> Result<Bytes, TierError> {
        self.piece(segment, chunk_range(segment, number), trailer.checksums.get(number as usize).copied()).await
    }

    /// Checks a chunk without holding all of it, and returns a checksum for each of its pieces.
    pub(crate) async fn piece_checksums(
        &self,
        segment: &SegmentRef,
        trailer: &Trailer,
        number: u64,
        piece_bytes: u64,
    ) -> Result<Vec<u32>, TierError> {
        let (chunk, mut whole, mut checksums) =
            (chunk_range(segment, number), Digest::new(CrcAlgorithm::Crc32Iscsi), Vec::new());
        for start in chunk.clone().step_by(WINDOW_BYTES as usize) {
            let bytes = self.range(segment, start..chunk.end.min(start + WINDOW_BYTES)).await?;
            whole.update(&bytes);
            checksums.extend(bytes.chunks(piece_bytes as usize).map(frame::checksum));
        }
        let checked = compare_checksum(trailer.checksums.get(number as usize), whole.finalize() as u32, chunk.start);
        checked.map(|()| checksums).map_err(|reason| self.damaged(segment.id, ObjectKind::Segment, reason))
    }

    pub(crate) async fn piece(
        &self,
        segment: &SegmentRef,
        range: Range<u64>,
        checksum: Option<u32>,
    ) -> Result<Bytes, TierError> {
        let bytes = self.range(segment, range.clone()).await?;
        let checked = compare_checksum(checksum.as_ref(), frame::checksum(&bytes), range.start);
        checked.map(|()| bytes).map_err(|reason| self.damaged(segment.id, ObjectKind::Segment, reason))
    }

    pub async fn put(&self, id: ObjectId, kind: ObjectKind, parts: Vec<Bytes>) -> Result<(), TierError> {
        Ok(self.client.put(&object_name(self.partition, id, kind), parts).await?)
    }

    pub fn damaged(&self, id: ObjectId, kind: ObjectKind, reason: FormatError) -> TierError {
        TierError::Damaged { name: object_name(self.partition, id, kind), reason }
    }

    pub(crate) async fn range(&self, segment: &SegmentRef, range: Range<u64>) -> Result<Bytes, TierError> {
        let name = object_name(self.partition, segment.id, ObjectKind::Segment);
        self.client.get_range(&name, range).await.map_err(|error| TierError::of_object(&name, error))
    }

    async fn load<T>(
        &self,
        id: ObjectId,
        kind: ObjectKind,
        bytes_max: u64,
        decode: impl FnOnce(&Bytes) -> Result<T, FormatError>,
    ) -> Result<T, TierError> {
        let name = object_name(self.partition, id, kind);
        let bytes = self.client.get(&name, bytes_max).await.map_err(|error| TierError::of_object(&name, error))?;
        decode(&bytes).map_err(|reason| TierError::Damaged { name, reason })
    }
}
