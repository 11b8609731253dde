//! Lists of made-up segments that fill several pages.

use super::objects;
use crate::objects::manifest::{PAGE_SEGMENTS, SegmentRef};
use crate::read::log::TieredLog;
use crate::write::revision::NextRevision;
use highwater_ids::*;
use highwater_metadata::image::tiers::{ObjectId, TieredPartition};
use highwater_platform::bucket::BucketClient;

/// Segment `number` has ten offsets and 100 bytes, and its number as its time.
fn segment(number: i64) -> SegmentRef {
    let (id, base) = (ObjectId { revision: 1, random: number as u64 }, Offset(number * 10));
    SegmentRef { id, base, end: base + 10, bytes: 100, trailer_bytes: 50, newest_ms: number }
}

#[tokio::test]
async fn pages_are_filled_searched_and_cut() {
    let client = BucketClient::in_memory();
    let mut next = NextRevision::empty(objects(&client, 0), &TieredPartition::default());
    (0..3_500).for_each(|number| next.append(segment(number)));
    let stored = next.finish().await.unwrap();
    assert_eq!((stored.segments, stored.bytes, stored.oldest.unwrap().end), (3_500, 350_000, Offset(10)));

    let log = TieredLog { objects: objects(&client, 0), stored, offsets: Offset(0)..stored.end };
    let manifest = log.objects.manifest(stored.manifest).await.unwrap();
    assert_eq!((manifest.pages.len(), manifest.segments.len()), (3, 3_500 - 3 * PAGE_SEGMENTS));
    for number in [0, 1_023, 1_024, 3_071, 3_072, 3_499] {
        assert_eq!(log.segment_from(Offset(number * 10 + 9), i64::MIN).await.unwrap(), Some(segment(number)));
        assert_eq!(log.segment_from(Offset(0), number).await.unwrap(), Some(segment(number)));
    }
    assert_eq!(log.segment_from(stored.end, i64::MIN).await.unwrap(), None);

    let entry = TieredPartition { start: Offset(11_005), revision: 1, stored: Some(stored) };
    for (bytes_max, first) in [(u64::MAX, 1_100), (100_000, 2_500), (1_000, 3_490)] {
        let mut next = NextRevision::after(log.objects.clone(), &entry).await.unwrap();
        let mut start = entry.start;
        next.remove_oldest(&mut start, |_, bytes| bytes > bytes_max).await.unwrap();
        let stored = next.finish().await.unwrap();
        assert_eq!((start, stored.oldest.unwrap().end), (entry.start.max(segment(first).base), segment(first).end));
        let uncached = log.objects.uncached();
        let left = uncached.segments(&uncached.manifest(stored.manifest).await.unwrap()).await.unwrap();
        assert_eq!(left, (first..3_500).map(segment).collect::<Vec<_>>());
    }
}
