//! Writes the next revision of a partition's list of segments. It counts only once the controller has committed it.

use crate::error::TierError;
use crate::objects::manifest::{Manifest, PAGE_SEGMENTS, Page, PageRef, SegmentRef};
use crate::objects::name;
use crate::transfers::CachedObjects;
use highwater_ids::Offset;
use highwater_metadata::image::tiers::{ObjectId, TierSummary, TieredPartition};
use highwater_platform::simulated;

pub struct NextRevision {
    pub objects: CachedObjects,
    pub manifest: Manifest,
    revision: u64,
}

impl NextRevision {
    /// Goes on from the partition's manifest. If none of its offsets may be read any more, the list begins empty, and
    /// needs no old object. So deleting its records also mends a partition whose manifest is lost.
    pub async fn after(objects: CachedObjects, entry: &TieredPartition) -> Result<NextRevision, TierError> {
        let mut next = NextRevision::empty(objects, entry);
        if let Some(id) = entry.manifest().filter(|_| entry.has_records()) {
            next.manifest = Manifest::clone(&*next.objects.manifest(id).await?);
        }
        Ok(next)
    }

    /// Begins a list without segments.
    pub fn empty(objects: CachedObjects, entry: &TieredPartition) -> NextRevision {
        let mut manifest = Manifest::empty(objects.partition, entry.end());
        if let Some(stored) = entry.stored {
            manifest.last_epoch = stored.last_epoch;
        }
        NextRevision { objects, manifest, revision: entry.revision.saturating_add(1) }
    }

    pub fn new_id(&self) -> ObjectId {
        name::new_id(self.revision)
    }

    /// Adds a segment that begins at the end of the list, or that begins an empty list.
    pub fn append(&mut self, segment: SegmentRef) {
        let manifest = &mut self.manifest;
        let is_empty = manifest.pages.is_empty() && manifest.segments.is_empty();
        assert!(is_empty || segment.base == manifest.end, "tiered segments adjoin");
        manifest.end = segment.end;
        manifest.compaction.dirty_bytes = manifest.compaction.dirty_bytes.saturating_add(segment.bytes);
        manifest.compaction.dirty_since_ms.get_or_insert(segment.newest_ms);
        manifest.segments.push(segment);
    }

    /// Removes the segments below `start`, and then the oldest ones while `is_expired` says so. It is told each segment
    /// and the bytes of the list with that segment. Raises `start` behind the removed segments, also if a write fails.
    pub(crate) async fn remove_oldest(
        &mut self,
        start: &mut Offset,
        is_expired: impl Fn(&SegmentRef, u64) -> bool,
    ) -> Result<(), TierError> {
        self.manifest.pages.retain(|page| page.end > *start);
        let mut bytes = self.manifest.bytes();
        let mut count_removable = |segments: &[SegmentRef]| {
            let is_removable = |segment: &&SegmentRef| {
                let goes = segment.end <= *start || is_expired(segment, bytes);
                if goes {
                    (bytes, *start) = (bytes.saturating_sub(segment.bytes), segment.end.max(*start));
                }
                goes
            };
            segments.iter().take_while(is_removable).count()
        };
        while let Some(&listed) = self.manifest.pages.first() {
            let page = self.objects.page(listed).await?;
            let rest = &page.segments[count_removable(&page.segments)..];
            if rest.is_empty() {
                self.manifest.pages.remove(0);
                continue;
            }
            if rest.len() < page.segments.len() {
                self.manifest.pages[0] = self.put_page(rest.to_vec()).await?;
            }
            break;
        }
        if self.manifest.pages.is_empty() {
            let count = count_removable(&self.manifest.segments);
            self.manifest.segments.drain(..count);
        }
        self.manifest.compaction.dirty_bytes = self.manifest.compaction.dirty_bytes.min(bytes);
        Ok(())
    }

    /// Checks a list that was put together from several sources, as a reader of its manifest will.
    pub fn check_list(&self) -> Result<(), TierError> {
        let checked = Manifest::decode(&self.manifest.encode()).map(drop);
        checked.map_err(|reason| self.objects.uncached().damaged(self.new_id(), name::ObjectKind::Manifest, reason))
    }

    /// Moves the older segments into pages, and uploads the manifest.
    pub async fn finish(mut self) -> Result<TierSummary, TierError> {
        let page_segments = simulated::limit("segments in a page", PAGE_SEGMENTS as u64) as usize;
        let paged = self.manifest.segments.len().saturating_sub(1) / page_segments * page_segments;
        let older: Vec<SegmentRef> = self.manifest.segments.drain(..paged).collect();
        for segments in older.chunks(page_segments) {
            let page = self.put_page(segments.to_vec()).await?;
            self.manifest.pages.push(page);
        }
        let oldest = match self.manifest.pages.first() {
            Some(page) => self.objects.page(*page).await?.segments.first().copied(),
            None => None,
        };
        if self.manifest.pages.is_empty() && self.manifest.segments.is_empty() {
            (self.manifest.state, self.manifest.compaction) = Default::default();
        }
        let summary = self.manifest.summary(self.new_id(), oldest);
        self.objects.put_manifest(summary.manifest, self.manifest).await?;
        Ok(summary)
    }

    async fn put_page(&self, segments: Vec<SegmentRef>) -> Result<PageRef, TierError> {
        let page = Page { segments };
        let listed = PageRef::of(self.new_id(), &page);
        self.objects.put_page(listed.id, page).await?;
        Ok(listed)
    }
}
