//! Segments of several chunks, and more readers than the cache has room for.

use super::objects;
use crate::cache::{Cache, Claim, Key, Lookup, ObjectPart, TURN};
use crate::objects::name::{ObjectKind, object_name};
use crate::objects::scan::SegmentScan;
use crate::objects::segment::{CHUNK_BYTES, SegmentBuilder, check_batches};
use crate::read::fetches::TierFetches;
use crate::read::log::{ReadLimits, TieredLog};
use crate::write::revision::NextRevision;
use futures::future::join_all;
use highwater_budget::{Pool, Share};
use highwater_ids::*;
use highwater_metadata::image::tiers::{ObjectId, TierSummary, TieredPartition};
use highwater_platform::bucket::BucketClient;
use highwater_platform::clock;
use highwater_records::batch::{BatchHeader, batches};
use highwater_records::builder::BatchBuilder;
use std::future::pending;
use std::sync::Arc;
use tokio::sync::Notify;

/// Uploads two segments of three chunks. Each has 30 batches of one record.
async fn upload(client: &BucketClient) -> TierSummary {
    let mut next = NextRevision::empty(objects(client, 0), &TieredPartition::default());
    for base in [0, 30] {
        let mut builder = SegmentBuilder::new(Offset(base), 0);
        for offset in base..base + 30 {
            let mut batch = BatchBuilder::new().base_offset(Offset(offset));
            batch.append(offset, None, Some(&vec![offset as u8; 300_000]), &[]);
            let batch = batch.build().unwrap();
            builder.add(&BatchHeader::parse(&batch).unwrap(), &batch);
        }
        let segment = builder.finish(next.new_id(), Offset(base + 30), &[], 0);
        next.append(segment.listed);
        next.objects.put_segment(segment).await.unwrap();
    }
    next.finish().await.unwrap()
}

#[tokio::test]
async fn many_readers_get_every_batch_within_the_bound() {
    let client = BucketClient::in_memory();
    let stored = upload(&client).await;
    let log = &TieredLog { objects: objects(&client, 6 * CHUNK_BYTES), stored, offsets: Offset(0)..stored.end };
    let read_from = |mut next: Offset| async move {
        while next < stored.end {
            let read = log.read(next, 1 << 20).await.unwrap();
            assert_eq!(batches(&read.bytes).next().unwrap().unwrap().header.base_offset, next);
            check_batches(&read.bytes, &mut next, |_, _| {}).unwrap();
            assert!(log.objects.transfers.cache_bytes() <= 3 * CHUNK_BYTES);
        }
    };
    join_all((0..10).map(|reader| read_from(Offset(reader * 6)))).await;
    assert_eq!(log.first_at_or_after(44).await.unwrap().unwrap().offset, Offset(44));
}

#[tokio::test]
async fn only_the_first_batch_of_a_read_crosses_into_another_chunk() {
    let client = BucketClient::in_memory();
    let stored = upload(&client).await;
    let log = TieredLog { objects: objects(&client, 128 << 20), stored, offsets: Offset(0)..stored.end };
    // Batch 13 begins in the first chunk and ends in the second.
    for (from, count) in [(8, 3), (11, 2), (12, 1), (13, 3)] {
        assert_eq!(batches(&log.read(Offset(from), 1 << 20).await.unwrap().bytes).count(), count, "from {from}");
    }
}

#[tokio::test]
async fn readers_take_turns_instead_of_evicting_each_others_chunks() {
    let cache = Cache::new(BucketClient::in_memory(), &Pool::new(Share::TierCache, 0), 2 * CHUNK_BYTES);
    let partition = TopicPartition::new(TopicId::default(), 0);
    let key = |chunk| Key { partition, object: ObjectId::default(), part: ObjectPart::Piece(chunk) };
    let has_room = |chunk, claim| {
        let lookup = cache.find_or_load(key(chunk), CHUNK_BYTES, claim, || Box::pin(pending()));
        matches!(lookup, Lookup::Loading(_))
    };
    let began = clock::now();
    (0..2).for_each(|chunk| cache.insert(key(chunk), Arc::new(()), CHUNK_BYTES));
    let while_both_are_read = has_room(2, Claim::Needed);
    cache.release(key(0));
    let ahead_of_a_waiting_reader = has_room(3, Claim::ReadAhead);
    // On a machine that stalls, the turns may have ended by themselves.
    assert!(!(while_both_are_read || ahead_of_a_waiting_reader) || clock::now() - began >= TURN);
    assert!(has_room(2, Claim::Needed), "a reader has passed the end of its chunk");
    assert!(ahead_of_a_waiting_reader || has_room(4, Claim::Overdue), "nobody is kept out for ever");
}

#[tokio::test]
async fn the_turn_of_a_slow_reader_ends_although_it_goes_on_reading() {
    let cache = Cache::new(BucketClient::in_memory(), &Pool::new(Share::TierCache, 0), 2 * CHUNK_BYTES);
    let partition = TopicPartition::new(TopicId::default(), 0);
    let key = |chunk| Key { partition, object: ObjectId::default(), part: ObjectPart::Piece(chunk) };
    (0..2).for_each(|chunk| cache.insert(key(chunk), Arc::new(()), CHUNK_BYTES));
    let deadline = clock::now() + 40 * TURN;
    loop {
        (0..2).for_each(|chunk| drop(cache.find(key(chunk))));
        if let Lookup::Loading(_) = cache.find_or_load(key(2), CHUNK_BYTES, Claim::Needed, || Box::pin(pending())) {
            break;
        }
        assert!(clock::now() < deadline, "the third reader gets no turn");
        tokio::time::sleep(TURN / 10).await;
    }
}

#[tokio::test]
async fn a_flipped_bit_spoils_only_its_chunk() {
    let client = BucketClient::in_memory();
    let stored = upload(&client).await;
    let log = TieredLog { objects: objects(&client, 0), stored, offsets: Offset(0)..stored.end };
    let first = log.objects.manifest(stored.manifest).await.unwrap().segments[0];
    let name = object_name(log.objects.partition, first.id, ObjectKind::Segment);
    let mut bytes = client.get(&name, u64::MAX).await.unwrap().to_vec();
    // The base offset of the first batch, which the batch's own CRC does not cover.
    bytes[7] ^= 1;
    client.put(&name, vec![bytes.into()]).await.unwrap();
    for cache_bytes in [0, 128 << 20] {
        let log = TieredLog { objects: objects(&client, cache_bytes), ..log.clone() };
        assert_eq!(log.read(Offset(0), 1).await.unwrap_err().damaged_object(), Some(name.as_str()));
        assert!(log.read(Offset(20), 1).await.is_ok());
    }
}

const ONE_BATCH: ReadLimits = ReadLimits { max_bytes: 1, at_least_one: true, upper: Offset(60), read_committed: false };

#[tokio::test]
async fn a_crowd_advances_in_a_pool_of_one_chunk_and_checks_each_chunk_once() {
    let client = BucketClient::in_memory();
    let stored = upload(&client).await;
    let log = &TieredLog { objects: objects(&client, CHUNK_BYTES), stored, offsets: Offset(0)..stored.end };
    let (transfers, fetches) = (&log.objects.transfers, &TierFetches::new(&log.objects.transfers));
    let read = |offset: Offset| async move {
        loop {
            let woken = Arc::new(Notify::new());
            let waker = woken.clone();
            let chunk = fetches.read(log, offset, ONE_BATCH, move || waker.notify_one()).unwrap();
            assert!(transfers.pool.used() <= transfers.pool.limit(), "{:?}", transfers.pool);
            if let Some(batch) = batches(&chunk.bytes).next() {
                return assert_eq!(batch.unwrap().header.base_offset, offset);
            }
            let _ = tokio::time::timeout(TURN, woken.notified()).await;
        }
    };
    join_all((0..60).map(|reader| read(Offset(reader * 13 % 60)))).await;
    // A batch lies in up to three pieces.
    assert!(transfers.counts.cache_misses.get() <= 60 * 3 + 20, "{}", transfers.counts.cache_misses.get());
}

#[tokio::test]
async fn a_small_part_of_a_result_does_not_keep_the_rest_alive() {
    let client = BucketClient::in_memory();
    let stored = upload(&client).await;
    let log = TieredLog { objects: objects(&client, 128 << 20), stored, offsets: Offset(0)..stored.end };
    let read = log.read(Offset(0), 2 << 20).await.unwrap();
    let chunk = read.fit(ONE_BATCH);
    assert!(!chunk.bytes.is_empty() && read.bytes.is_unique());
}

#[tokio::test]
async fn a_scan_in_chunks_yields_every_batch_whole() {
    let client = BucketClient::in_memory();
    let (stored, objects) = (upload(&client).await, objects(&client, 0));
    let first = objects.manifest(stored.manifest).await.unwrap().segments[0];
    let mut scan = SegmentScan::in_chunks(objects.uncached(), first).await.unwrap();
    let (mut next, mut count) = (Offset(0), 0);
    while let Some(batches) = scan.next_batches().await.unwrap() {
        assert!(batches.len() as u64 <= CHUNK_BYTES);
        check_batches(&batches, &mut next, |_, _| count += 1).unwrap();
    }
    assert_eq!((next, count), (Offset(30), 30));
}

#[tokio::test]
async fn a_greedy_reader_cannot_fill_the_queue() {
    let client = BucketClient::in_memory();
    let stored = upload(&client).await;
    let log = TieredLog { objects: objects(&client, 0), stored, offsets: Offset(0)..stored.end };
    // Each read that has begun keeps a clone.
    let (fetches, begun) = (TierFetches::new(&log.objects.transfers), Arc::new(Notify::new()));
    let ask = move |offset| {
        let waker = begun.clone();
        fetches.read(&log, Offset(offset), ONE_BATCH, move || waker.notify_one()).unwrap();
        Arc::strong_count(&begun) - 1
    };
    assert_eq!((0..59).map(&ask).max(), Some(16));
    assert_eq!(tokio::spawn(async move { ask(59) }).await.unwrap(), 17, "another reader gets its place");
}
