//! Keeps schemas unpacked and parsed, within a bound. The keys are fingerprints, so no entry is ever outdated.

use super::content::Content;
use super::counts;
use super::error::Outcome;
use highwater_budget::{Lease, Piece, Pool, Portion, PortionLease, Share};
use highwater_platform::clock;
use highwater_proto::metadata::StoredSchema;
use highwater_schema::Schema;
use highwater_schema::breaks::Direction;
use highwater_schema::flaw::Flaw;
use highwater_schema::source::{Format, Import};
use lru::LruCache;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Memory of an entry besides its texts.
const ENTRY_BYTES: usize = 256;
/// A schema is in use for this long after a record has needed it.
const IN_USE_TIME: Duration = Duration::from_secs(10);
/// The schemas in use may take this many times the pool's limit, because parsing one for each batch costs far more than
/// any other cache saves. The budget takes the excess from those caches.
const IN_USE_FACTOR: usize = 4;
/// The least time between two log lines about one cause.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A smaller value is read without a lease. Its tree has at most a few MiB.
const LEASED_VALUE_BYTES_MIN: usize = 8 << 10;

/// The purpose for which a schema is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A comparison or a response. Such schemas leave first.
    Request,
    /// Checking or decoding records, which needs it again and again.
    Records,
}

pub(crate) struct Cache {
    contents: Recent<Arc<Content>>,
    /// Failures are kept too, or each record with a broken copied schema would have it parsed again.
    parsed: Recent<Outcome<Arc<Schema>>>,
    /// The memory for parsing. It has its own queue, because a caller may hold a decompressed batch.
    parsing: Portion,
    /// The time of the last log line for each cause.
    logged_at: Mutex<BTreeMap<&'static str, Instant>>,
}

impl Cache {
    pub(crate) fn new(pool: &Arc<Pool>) -> Arc<Cache> {
        let (parsing, logged_at) = (Portion::of(Share::Decoding, 2), Mutex::default());
        let cache =
            Arc::new(Cache { contents: Recent::new(pool, 1), parsed: Recent::new(pool, 3), parsing, logged_at });
        pool.trim_with(&cache, |cache| {
            cache.contents.trim(clock::now());
            cache.note_evictions(cache.parsed.trim(clock::now()));
        });
        cache
    }

    /// Parses a schema without keeping it. Blocks until its memory is free.
    pub(crate) fn parse(&self, format: Format, text: &str, imports: &[Import]) -> Result<Schema, Flaw> {
        if Schema::element_bytes(format, text, imports) > Piece::StoredSchema.bytes_max() {
            return Err(Flaw::new("it is too large for this node's memory; give the node more"));
        }
        let _memory = self.parsing.lease_blocking(Schema::parsing_bytes(format, text, imports));
        Schema::parse(format, text, imports)
    }

    /// Returns the changes from `old` to `new` that hurt in this direction.
    pub(crate) fn breaks(&self, (old, new): (&Schema, &Schema), direction: Direction, is_lenient: bool) -> Vec<String> {
        let mut memory = self.parsing.lease_blocking(0);
        new.breaks(old, direction, is_lenient, &mut |bytes| memory.resize(bytes)).iter().map(Flaw::to_string).collect()
    }

    /// Blocks until the memory for reading a value is free. Fails if the node can never afford it.
    #[inline]
    pub(crate) fn value_memory(
        &self,
        value: &[u8],
        estimate: impl FnOnce() -> usize,
    ) -> Result<Option<PortionLease>, String> {
        match if value.len() < LEASED_VALUE_BYTES_MIN { 0 } else { estimate() } {
            0 => Ok(None),
            bytes if bytes <= Piece::DecodedValue.bytes_max() => Ok(Some(self.parsing.lease_blocking(bytes))),
            _ => Err("it has too many values for this node's memory; split it, or give the node more".into()),
        }
    }

    pub(crate) fn content(&self, stored: &StoredSchema) -> Outcome<Arc<Content>> {
        let need = (Purpose::Request, clock::now());
        if let Some(content) = self.contents.get(&stored.fingerprint, need) {
            return Ok(content);
        }
        let content = Arc::new(Content::unpack(stored)?);
        let bytes = stored.body_bytes as usize + stored.references.len() * ENTRY_BYTES;
        self.contents.put(&stored.fingerprint, content.clone(), bytes, need);
        Ok(content)
    }

    /// `key` holds the fingerprints of the schema and of all that it imports.
    pub(crate) fn parsed(
        &self,
        key: &[u8],
        purpose: Purpose,
        parse: impl FnOnce() -> Outcome<Schema>,
    ) -> Outcome<Arc<Schema>> {
        self.parsed.get(key, (purpose, clock::now())).unwrap_or_else(|| {
            counts::CACHE_MISSES.fetch_add(1, Relaxed);
            let parsed = parse().map(Arc::new);
            let bytes = parsed.as_ref().map_or(ENTRY_BYTES * 4, |schema| schema.memory_bytes());
            self.note_evictions(self.parsed.put(key, parsed.clone(), bytes, (purpose, clock::now())));
            parsed
        })
    }

    /// Tells whether a log line about this cause is due. Each batch would write one otherwise.
    pub(crate) fn may_log(&self, cause: &'static str) -> bool {
        let (mut logged_at, now) = (self.logged_at.lock(), clock::now());
        let is_due = logged_at.get(cause).is_none_or(|at| now >= *at + LOG_INTERVAL);
        is_due.then(|| logged_at.insert(cause, now)).is_some()
    }

    /// Reports that schemas in use had to leave. The pool's refusal leads to the doctor's finding.
    fn note_evictions(&self, count: usize) {
        if count == 0 {
            return;
        }
        counts::CACHE_EVICTIONS.fetch_add(count as u64, Relaxed);
        let _shortage = self.parsed.pool.refuse();
        if self.may_log("evictions") {
            logging::warn!(
                "the schemas that records use do not fit into the cache, so they are parsed again and again; give the \
                 node more memory, or set highwater.value.schema.validation=id for the topics with the largest schemas"
            );
        }
    }
}

/// The purpose and the time of an access.
type Need = (Purpose, Instant);

/// A map that drops the entries that were not needed for the longest time.
struct Recent<T> {
    pool: Arc<Pool>,
    /// The bound, in quarters of the pool.
    quarters: usize,
    state: Mutex<State<T>>,
}

/// The order of eviction does not depend on hashes, so a simulated run repeats.
struct State<T> {
    for_requests: LruCache<Box<[u8]>, Entry<T>>,
    for_records: LruCache<Box<[u8]>, Entry<T>>,
    bytes: usize,
}

struct Entry<T> {
    value: T,
    lease: Lease,
    needed_at: Instant,
}

impl<T: Clone> Recent<T> {
    fn new(pool: &Arc<Pool>, quarters: usize) -> Recent<T> {
        let state = State { for_requests: LruCache::unbounded(), for_records: LruCache::unbounded(), bytes: 0 };
        Recent { pool: pool.clone(), quarters, state: Mutex::new(state) }
    }

    fn get(&self, key: &[u8], (purpose, now): Need) -> Option<T> {
        let State { for_requests, for_records, .. } = &mut *self.state.lock();
        if purpose == Purpose::Request {
            // A request must not take the protection from a schema in use.
            return for_requests.get(key).or_else(|| for_records.peek(key)).map(|entry| entry.value.clone());
        }
        let entry = match for_records.get_mut(key) {
            Some(entry) => entry,
            None => for_requests.pop_entry(key).map(|(key, entry)| for_records.get_or_insert_mut(key, || entry))?,
        };
        entry.needed_at = now;
        Some(entry.value.clone())
    }

    /// Returns the number of entries in use that had to leave.
    fn put(&self, key: &[u8], value: T, bytes: usize, (purpose, now): Need) -> usize {
        let (lease, mut state) = (self.pool.charge(bytes + key.len() + ENTRY_BYTES), self.state.lock());
        // Another thread may have parsed the same schema.
        if !state.for_requests.contains(key) && !state.for_records.contains(key) {
            state.bytes += lease.bytes();
            let entries = if purpose == Purpose::Request { &mut state.for_requests } else { &mut state.for_records };
            entries.put(key.into(), Entry { value, lease, needed_at: now });
        }
        drop(state);
        self.trim(now)
    }

    /// Returns the number of entries in use that had to leave.
    fn trim(&self, now: Instant) -> usize {
        // Freeing many schemas takes a while, so they are dropped after the lock.
        let (mut dropped, mut in_use) = (Vec::new(), 0);
        let (State { for_requests, for_records, bytes }, limit) = (&mut *self.state.lock(), self.pool.limit());
        while *bytes > limit / 4 * self.quarters {
            let is_idle = for_records.peek_lru().is_some_and(|(_, entry)| now >= entry.needed_at + IN_USE_TIME);
            let unused = for_requests.pop_lru().or_else(|| is_idle.then(|| for_records.pop_lru())?);
            let evicted = unused.or_else(|| {
                // Producers take turns, so the oldest schema is needed next. The newest stays for its present user.
                let second_newest = for_records.iter().nth(1).filter(|_| *bytes > limit * IN_USE_FACTOR)?.0.clone();
                in_use += 1;
                for_records.pop_entry(&second_newest)
            });
            let Some((_, entry)) = evicted else { break };
            *bytes -= entry.lease.bytes();
            dropped.push(entry);
        }
        in_use
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a cache for 20 entries.
    fn cache() -> Recent<u32> {
        Recent::new(&Pool::new(Share::SchemaCache, 20 * (ENTRY_BYTES + 4)), 4)
    }

    /// Needs each key once. Returns the misses, and the entries in use that had to leave.
    fn round(cache: &Recent<u32>, keys: std::ops::Range<u32>, need: Need) -> (usize, usize) {
        let missed = keys.filter(|key| cache.get(&key.to_be_bytes(), need).is_none());
        missed.fold((0, 0), |(misses, left), key| (misses + 1, left + cache.put(&key.to_be_bytes(), key, 0, need)))
    }

    #[test]
    fn requests_stay_within_the_limit_and_keep_the_entries_that_they_need_often() {
        let (cache, need) = (cache(), (Purpose::Request, clock::now()));
        let misses = (1..1_000).map(|key| round(&cache, 0..1, need).0 + round(&cache, key..key + 1, need).1);
        assert_eq!((misses.sum::<usize>(), cache.pool.used()), (1, cache.pool.limit()));
    }

    #[test]
    fn schemas_in_use_exceed_the_limit_and_leave_once_they_are_idle() {
        let (cache, now) = (cache(), clock::now());
        assert_eq!(round(&cache, 0..80, (Purpose::Records, now)), (80, 0));
        round(&cache, 0..1_000, (Purpose::Request, now));
        assert_eq!(round(&cache, 0..80, (Purpose::Records, now)), (0, 0));
        assert_eq!((cache.trim(now + IN_USE_TIME), cache.pool.used()), (0, cache.pool.limit()));
    }

    #[test]
    fn a_record_protects_a_schema_that_a_request_has_brought() {
        let (cache, now) = (cache(), clock::now());
        assert_eq!(round(&cache, 0..1, (Purpose::Request, now)), (1, 0));
        assert_eq!(round(&cache, 0..1, (Purpose::Records, now)), (0, 0));
        assert_eq!(round(&cache, 0..100, (Purpose::Request, now)), (99, 0));
        assert_eq!(round(&cache, 0..1, (Purpose::Request, now)), (0, 0));
    }

    #[test]
    fn too_many_schemas_in_use_are_reported_and_most_are_still_found() {
        let (cache, need) = (cache(), (Purpose::Records, clock::now()));
        assert_eq!(round(&cache, 0..100, need), (100, 20));
        let (misses, left) = round(&cache, 0..100, need);
        assert!(misses == left && misses < 25 && cache.pool.used() == cache.pool.limit() * IN_USE_FACTOR, "{misses}");
    }

    #[test]
    fn an_entry_above_all_limits_stays_only_while_it_is_used() {
        let (cache, now) = (cache(), clock::now());
        assert_eq!(cache.put(b"large", 0, 1 << 20, (Purpose::Records, now)), 0);
        assert!(cache.get(b"large", (Purpose::Records, now)).is_some());
        assert_eq!((cache.trim(now + IN_USE_TIME), cache.pool.used()), (0, 0));
    }
}
