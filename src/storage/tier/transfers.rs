//! A broker's access to the records in the bucket: the cache, the rate limits and the counters that all its partitions
//! share.

mod counts;
mod rate_limit;

use self::counts::TierCounts;
use self::rate_limit::RateLimit;
use crate::bucket::garbage::attempt::Attempt;
use crate::bucket::handle::Bucket;
use crate::cache::{Cache, Claim, Download, Key, LIST_BYTES_MAX, Lookup, ObjectPart, Value};
use crate::error::TierError;
use crate::objects::manifest::{Manifest, Page, PageRef, SegmentRef};
use crate::objects::name::{ObjectKind, object_name};
use crate::objects::segment::{CHUNK_BYTES, NewSegment, Trailer, chunk_range};
use crate::objects::state::EndState;
use crate::objects::uncached::{Objects, WINDOW_BYTES};
use bytes::Bytes;
use futures::FutureExt;
use highwater_budget::{Pool, Share, pool};
use highwater_ids::TopicPartition;
use highwater_metadata::image::tiers::{ObjectId, TierSummary};
use std::any::Any;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The memory that a manifest or a state takes during its download. Its size is known only afterwards.
const UNKNOWN_BYTES: u64 = 128 << 10;
/// The pause of a reader that finds all memory in use.
const ROOM_PAUSE: Duration = Duration::from_millis(5);
/// After this many pauses a reader no longer waits for its turn, so that others cannot keep it out.
const ROOM_PAUSES_MAX: u32 = 400;
/// A smaller pool caches pieces of chunks. It downloads each chunk twice, because it must first check the whole.
const WHOLE_CHUNKS_POOL_BYTES: u64 = 16 * CHUNK_BYTES;
const PIECE_BYTES_MIN: u64 = 256 << 10;

pub struct Transfers {
    pub bucket: Bucket,
    pub counts: TierCounts,
    pub upload_limit: RateLimit,
    pub download_limit: RateLimit,
    pub(crate) pool: Arc<Pool>,
    /// Segments are downloaded and cached in pieces of this size: a chunk, or an even part of one.
    pub(crate) piece_bytes: u64,
    /// The turns of searches by time. Each holds an index and a copy of one block.
    pub(crate) searches: Semaphore,
    cache: Arc<Cache>,
}

/// How a reader gets a value that the cache lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// Downloads it, and waits for memory and for its turn if it must.
    Needed,
    /// As `Needed`, for a search that looks at one place. It waits for no turn, and takes none.
    Search,
    /// Downloads it only if there is spare memory, and otherwise fails with [`TierError::NotCached`].
    ReadAhead,
    /// Fails with [`TierError::NotCached`]. Such a reader never waits.
    CachedOnly,
}

/// The objects of one partition, through the cache. Cheap to clone.
#[derive(Clone)]
pub struct CachedObjects {
    pub transfers: Arc<Transfers>,
    pub partition: TopicPartition,
    pub urgency: Urgency,
    /// Learns the names of the objects that are written.
    pub attempt: Option<Arc<Attempt>>,
}

/// A segment whose trailer is in memory.
pub(crate) struct OpenSegment {
    pub trailer: Trailer,
    /// The batches, if they fit into one piece. They came with the trailer, which saves a request.
    batches: Option<Bytes>,
}

impl Transfers {
    pub fn new(bucket: Bucket) -> Arc<Transfers> {
        let pool = pool(Share::TierCache);
        if let Some(bytes) = bucket.config().cache_bytes {
            pool.fix_limit(bytes as usize);
        }
        Transfers::with_pool(bucket, pool.clone())
    }

    pub(crate) fn with_pool(bucket: Bucket, pool: Arc<Pool>) -> Arc<Transfers> {
        let (piece_bytes, searches) = match pool.capacity() as u64 {
            WHOLE_CHUNKS_POOL_BYTES.. => (CHUNK_BYTES, pool.capacity() >> 20),
            bytes => (1 << (bytes / 32).clamp(PIECE_BYTES_MIN, WINDOW_BYTES).ilog2(), pool.capacity() >> 22),
        };
        // One reader needs its lists, and two pieces where it goes from one to the next.
        let bytes_min = (2 * piece_bytes).max(WINDOW_BYTES) + 4 * LIST_BYTES_MAX;
        Arc::new(Transfers {
            cache: Cache::new(bucket.client().clone(), &pool, bytes_min),
            pool,
            piece_bytes,
            searches: Semaphore::new(searches.max(2)),
            bucket,
            counts: TierCounts::default(),
            upload_limit: RateLimit::unlimited(),
            download_limit: RateLimit::unlimited(),
        })
    }

    pub fn of(self: &Arc<Self>, partition: TopicPartition) -> CachedObjects {
        CachedObjects { transfers: self.clone(), partition, urgency: Urgency::Needed, attempt: None }
    }

    pub(crate) fn has_whole_chunks(&self) -> bool {
        self.piece_bytes == CHUNK_BYTES
    }

    /// Returns the positions of a piece within a segment.
    pub(crate) fn piece_range(&self, segment: &SegmentRef, number: u64) -> Range<u64> {
        number * self.piece_bytes..((number + 1) * self.piece_bytes).min(segment.bytes)
    }

    pub fn cache_bytes(&self) -> u64 {
        self.cache.bytes()
    }

    /// Counts an error if it names a missing or damaged object.
    pub fn note_damage(&self, error: &TierError) {
        if let Some(name) = error.damaged_object() {
            self.bucket.note_damage(name);
        }
    }
}

impl CachedObjects {
    pub(crate) fn with(&self, urgency: Urgency) -> CachedObjects {
        CachedObjects { urgency, ..self.clone() }
    }

    pub fn uncached(&self) -> Objects {
        Objects::new(self.transfers.bucket.client(), self.partition)
    }

    pub(crate) async fn manifest(&self, id: ObjectId) -> Result<Arc<Manifest>, TierError> {
        self.get(self.key(id, ObjectPart::List), UNKNOWN_BYTES, |objects| async move {
            objects.manifest(id).await.map(|manifest| (manifest_bytes(&manifest), manifest))
        })
        .await
    }

    /// Returns the manifest for reads of `stored`. A read-only cluster falls back on a later one, because the bucket's
    /// owner deletes a manifest soon after it has replaced it.
    pub(crate) async fn manifest_for_reads(&self, stored: TierSummary) -> Result<Arc<Manifest>, TierError> {
        let is_read_only = self.transfers.bucket.is_read_only();
        self.get(self.key(stored.manifest, ObjectPart::List), UNKNOWN_BYTES, |objects| async move {
            let manifest = match objects.manifest(stored.manifest).await {
                Err(error) if is_read_only && error.is_missing() => objects.later_manifest(stored).await?.ok_or(error),
                read => read,
            };
            manifest.map(|manifest| (manifest_bytes(&manifest), manifest))
        })
        .await
    }

    pub(crate) async fn page(&self, listed: PageRef) -> Result<Arc<Page>, TierError> {
        let bytes = listed.segments.saturating_mul(size_of::<SegmentRef>() as u64);
        self.get(self.key(listed.id, ObjectPart::List), bytes, |objects| async move {
            Ok((bytes, objects.page(&listed).await?))
        })
        .await
    }

    pub async fn state(&self, id: ObjectId) -> Result<Arc<EndState>, TierError> {
        self.get(self.key(id, ObjectPart::List), UNKNOWN_BYTES, |objects| async move {
            objects.state(id).await.map(|state| (state.producers.len() as u64, state))
        })
        .await
    }

    pub(crate) async fn open(&self, segment: SegmentRef) -> Result<Arc<OpenSegment>, TierError> {
        let is_small = segment.bytes <= self.transfers.piece_bytes;
        let bytes = if is_small { segment.object_bytes() + segment.trailer_bytes } else { segment.trailer_bytes };
        self.get(self.key(segment.id, ObjectPart::List), bytes, |objects| {
            let transfers = self.transfers.clone();
            async move {
                if !is_small {
                    return Ok((bytes, OpenSegment { trailer: objects.trailer(&segment).await?, batches: None }));
                }
                transfers.download_limit.take(segment.bytes).await;
                let (trailer, batches) = objects.whole_segment(&segment).await?;
                Ok((bytes, OpenSegment { trailer, batches: Some(batches) }))
            }
        })
        .await
    }

    pub(crate) async fn piece(
        &self,
        segment: SegmentRef,
        open: &Arc<OpenSegment>,
        number: u64,
    ) -> Result<Arc<Bytes>, TierError> {
        if let Some(batches) = &open.batches {
            return Ok(Arc::new(batches.clone()));
        }
        let range = self.transfers.piece_range(&segment, number);
        let (bytes, checksum) = (range.end - range.start, self.checksum_at(segment, open, range.start).await?);
        self.get(self.key(segment.id, ObjectPart::Piece(number)), bytes, |objects| {
            let (transfers, range) = (self.transfers.clone(), range.clone());
            async move {
                transfers.download_limit.take(bytes).await;
                Ok((bytes, objects.piece(&segment, range, checksum).await?))
            }
        })
        .await
    }

    /// Returns the checksum of the piece that begins at `position`.
    async fn checksum_at(
        &self,
        segment: SegmentRef,
        open: &Arc<OpenSegment>,
        position: u64,
    ) -> Result<Option<u32>, TierError> {
        let (number, piece_bytes) = (position / CHUNK_BYTES, self.transfers.piece_bytes);
        let Range { start, end } = chunk_range(&segment, number);
        if end - start <= piece_bytes {
            return Ok(open.trailer.checksums.get(number as usize).copied());
        }
        let checksums = self.get(self.key(segment.id, ObjectPart::Checksums(number)), WINDOW_BYTES, |objects| {
            let (transfers, open) = (self.transfers.clone(), open.clone());
            async move {
                transfers.download_limit.take(end - start).await;
                let checksums = objects.piece_checksums(&segment, &open.trailer, number, piece_bytes).await?;
                Ok((size_of_val(&checksums[..]) as u64, checksums))
            }
        });
        Ok(checksums.await?.get(((position - start) / piece_bytes) as usize).copied())
    }

    /// Notes that a reader has passed the end of a piece.
    pub(crate) fn release(&self, segment: &SegmentRef, number: u64) {
        let part =
            if segment.bytes > self.transfers.piece_bytes { ObjectPart::Piece(number) } else { ObjectPart::List };
        self.transfers.cache.release(self.key(segment.id, part));
    }

    /// Frees the memory of a manifest or a state that a newer one has replaced.
    pub fn forget(&self, id: ObjectId) {
        self.transfers.cache.forget(self.key(id, ObjectPart::List));
    }

    pub async fn put_segment(&self, segment: NewSegment) -> Result<(), TierError> {
        let (transfers, bytes) = (&self.transfers, segment.listed.object_bytes());
        transfers.upload_limit.take(bytes).await;
        self.put(segment.listed.id, ObjectKind::Segment, segment.parts).await?;
        transfers.counts.uploaded_bytes.add(bytes);
        transfers.counts.uploaded_segments.add(1);
        Ok(())
    }

    pub(crate) async fn put_manifest(&self, id: ObjectId, manifest: Manifest) -> Result<(), TierError> {
        self.put(id, ObjectKind::Manifest, vec![manifest.encode()]).await?;
        let bytes = manifest_bytes(&manifest);
        self.transfers.cache.insert(self.key(id, ObjectPart::List), Arc::new(manifest), bytes);
        Ok(())
    }

    pub(crate) async fn put_page(&self, id: ObjectId, page: Page) -> Result<(), TierError> {
        self.put(id, ObjectKind::Page, vec![page.encode()]).await?;
        let bytes = size_of_val(&page.segments[..]) as u64;
        self.transfers.cache.insert(self.key(id, ObjectPart::List), Arc::new(page), bytes);
        Ok(())
    }

    pub async fn put_state(&self, id: ObjectId, state: EndState) -> Result<(), TierError> {
        self.put(id, ObjectKind::State, vec![state.encode()]).await?;
        let bytes = state.producers.len() as u64;
        self.transfers.cache.insert(self.key(id, ObjectPart::List), Arc::new(state), bytes);
        Ok(())
    }

    async fn put(&self, id: ObjectId, kind: ObjectKind, parts: Vec<Bytes>) -> Result<(), TierError> {
        if let Some(attempt) = &self.attempt {
            attempt.note(id, object_name(self.partition, id, kind));
        }
        self.uncached().put(id, kind, parts).await
    }

    fn key(&self, object: ObjectId, part: ObjectPart) -> Key {
        Key { partition: self.partition, object, part }
    }

    /// Returns a value of about `bytes`. `download` yields its exact bytes and the value.
    async fn get<T, F>(&self, key: Key, bytes: u64, download: impl Fn(Objects) -> F) -> Result<Arc<T>, TierError>
    where
        T: Any + Send + Sync,
        F: Future<Output = Result<(u64, T), TierError>> + Send + 'static,
    {
        let Transfers { cache, counts, .. } = &*self.transfers;
        let begin = || -> Download {
            counts.cache_misses.add(1);
            let download = download(self.uncached());
            async move { download.await.map(|(bytes, value)| (Arc::new(value) as Value, bytes)) }.boxed()
        };
        let is_read_ahead = self.urgency == Urgency::ReadAhead;
        let mut pauses = 0;
        let value = loop {
            let lookup = match self.urgency {
                Urgency::CachedOnly => cache.find(key).map_or(Lookup::NoRoom, Lookup::Found),
                Urgency::ReadAhead => cache.find_or_load(key, bytes, Claim::ReadAhead, begin),
                // One read takes all of a small piece, so its reader needs no turn.
                Urgency::Needed
                    if self.transfers.has_whole_chunks() && bytes > LIST_BYTES_MAX && pauses < ROOM_PAUSES_MAX =>
                {
                    cache.find_or_load(key, bytes, Claim::Needed, begin)
                }
                Urgency::Needed | Urgency::Search => cache.find_or_load(key, bytes, Claim::Overdue, begin),
            };
            match lookup {
                Lookup::Found(value) => {
                    counts.cache_hits.add(u64::from(!is_read_ahead));
                    break value;
                }
                Lookup::Loading(loading) => break loading.await?,
                Lookup::NoRoom if matches!(self.urgency, Urgency::Needed | Urgency::Search) => {
                    tokio::time::sleep(ROOM_PAUSE).await
                }
                Lookup::NoRoom => return Err(TierError::NotCached),
            }
            pauses += 1;
        };
        // Only a manifest that names one object as two kinds can fail here.
        value.downcast().map_err(|_| TierError::NotCached)
    }
}

fn manifest_bytes(manifest: &Manifest) -> u64 {
    (size_of_val(&manifest.pages[..]) + size_of_val(&manifest.segments[..])) as u64
}
