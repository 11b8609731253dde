use super::*;
use crate::objects::manifest::{Page, PageRef, SegmentRef};
use highwater_ids::{Offset, TopicId};
use proptest::prelude::*;

/// A partition whose revisions add a segment, move segments into a page, or drop the oldest ones.
struct History {
    client: BucketClient,
    manifest: Manifest,
    entries: Vec<TieredPartition>,
}

impl History {
    async fn put(&self, kind: ObjectKind, bytes: bytes::Bytes) -> ObjectId {
        let id = name::new_id(self.entries.len() as u64);
        Objects::new(&self.client, self.manifest.partition).put(id, kind, vec![bytes]).await.unwrap();
        id
    }

    async fn commit(&mut self, step: u8) {
        // A deposed leader writes for the same revision.
        self.put(ObjectKind::Segment, "orphan".into()).await;
        match step {
            0 if !self.manifest.pages.is_empty() => self.manifest.pages = self.manifest.pages.split_off(1),
            0 => self.manifest.segments.clear(),
            1 if !self.manifest.segments.is_empty() => {
                let page = Page { segments: std::mem::take(&mut self.manifest.segments) };
                let id = self.put(ObjectKind::Page, page.encode()).await;
                self.manifest.pages.push(PageRef::of(id, &page));
            }
            _ => {
                let (id, base) = (self.put(ObjectKind::Segment, "x".into()).await, self.manifest.end);
                self.manifest.end = base + 1;
                self.manifest.segments.push(SegmentRef {
                    id,
                    base,
                    end: base + 1,
                    bytes: 1,
                    trailer_bytes: 0,
                    newest_ms: 0,
                });
            }
        }
        let id = self.put(ObjectKind::Manifest, self.manifest.encode()).await;
        let stored = Some(self.manifest.summary(id, None));
        self.entries.push(TieredPartition { start: Offset::ZERO, revision: id.revision, stored });
    }
}

#[tokio::main(flavor = "current_thread")]
async fn check(steps: Vec<u8>, stride: usize) {
    let (client, partition) = (BucketClient::in_memory(), TopicPartition::new(TopicId::default(), 0));
    let (manifest, entries) = (Manifest::empty(partition, Offset::ZERO), vec![TieredPartition::default()]);
    let mut history = History { client: client.clone(), manifest, entries };
    for step in steps {
        history.commit(step).await;
    }
    let (objects, none_abandoned) =
        (Objects::new(&client, partition), Abandoned { above_revision: u64::MAX, written_before_ms: 0 });
    let checkpoints: Vec<TieredPartition> = history.entries.into_iter().step_by(stride).collect();
    for oldest in 1..checkpoints.len() {
        let garbage = between(&client, partition, checkpoints[oldest - 1], checkpoints[oldest]).await.unwrap();
        client.delete(garbage).await.unwrap();
        let missed = all(&client, partition, checkpoints[oldest], none_abandoned).await.unwrap();
        assert_eq!(missed, [""; 0], "the comparison finds all that the listing finds");
        for kept in &checkpoints[oldest..] {
            for (id, kind) in reachable(&objects, load(&objects, *kept).await.unwrap().as_ref(), None).await.unwrap() {
                client.size(&name::object_name(partition, id, kind)).await.expect("a kept checkpoint needs it");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn all_garbage_goes_and_nothing_else(steps in prop::collection::vec(0..4u8, 1..16), stride in 1..4usize) {
        check(steps, stride);
    }
}
