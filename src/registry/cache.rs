//! Keeps schemas unpacked and parsed, within a bound. The keys are fingerprints, so no entry is ever outdated.

use super::content::Content;
use super::error::Outcome;
use highwater_budget::{Lease, Piece, Pool, Portion, PortionLease, Share};
use highwater_platform::clock;
use highwater_proto::metadata::StoredSchema;
use highwater_schema::Schema;
use highwater_schema::flaw::Flaw;
use highwater_schema::source::{Format, Import};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Memory of an entry besides its texts.
const ENTRY_BYTES: usize = 256;
/// Above the pool's limit, entries leave once they are unused for about this long. A schema that is larger than the
/// pool would otherwise be parsed for each batch.
const TRIM_INTERVAL: Duration = Duration::from_secs(2);
/// A smaller value is read without a lease. Its tree has at most a few MiB.
const LEASED_VALUE_BYTES_MIN: usize = 8 << 10;

pub(crate) struct Cache {
    contents: Generations<Arc<Content>>,
    /// Failures are kept too, or each record with a broken copied schema would have it parsed again.
    parsed: Generations<Outcome<Arc<Schema>>>,
    /// The memory for parsing. It has its own queue, because a caller may hold a decompressed batch.
    parsing: Portion,
}

impl Cache {
    pub(crate) fn new(pool: &Arc<Pool>) -> Arc<Cache> {
        let parsing = Portion::of(Share::Decoding, 2);
        let cache = Arc::new(Cache { contents: Generations::new(pool, 1), parsed: Generations::new(pool, 3), parsing });
        pool.trim_with(&cache, |cache| {
            cache.contents.trim(clock::now());
            cache.parsed.trim(clock::now());
        });
        cache
    }

    /// Parses a schema without keeping it. Blocks until its memory is free.
    pub(crate) fn parse(&self, format: Format, text: &str, imports: &[Import]) -> Result<Schema, Flaw> {
        let bytes = Schema::parsing_bytes(format, text, imports);
        if bytes > Piece::StoredSchema.bytes_max() {
            return Err(Flaw::new("it is too large for this node's memory; give the node more"));
        }
        let _memory = self.parsing.lease_blocking(bytes);
        Schema::parse(format, text, imports)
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
        if let Some(content) = self.contents.get(&stored.fingerprint) {
            return Ok(content);
        }
        let content = Arc::new(Content::unpack(stored)?);
        let bytes = stored.body_bytes as usize + stored.references.len() * ENTRY_BYTES;
        self.contents.put(&stored.fingerprint, content.clone(), bytes);
        Ok(content)
    }

    /// `key` holds the fingerprints of the schema and of all that it imports.
    pub(crate) fn parsed(&self, key: &[u8], parse: impl FnOnce() -> Outcome<Schema>) -> Outcome<Arc<Schema>> {
        self.parsed.get(key).unwrap_or_else(|| {
            let parsed = parse().map(Arc::new);
            self.parsed.put(
                key,
                parsed.clone(),
                parsed.as_ref().map_or(ENTRY_BYTES * 4, |schema| schema.memory_bytes()),
            );
            parsed
        })
    }
}

/// Two maps. When the young one is half the bound, it replaces the old one. An entry that is used moves to the young
/// one.
struct Generations<T> {
    pool: Arc<Pool>,
    /// The bound, in quarters of the pool.
    quarters: usize,
    state: Mutex<State<T>>,
}

type Generation<T> = BTreeMap<Box<[u8]>, (T, usize, Lease)>;

struct State<T> {
    young: Generation<T>,
    young_bytes: usize,
    young_since: Instant,
    old: Generation<T>,
}

impl<T> State<T> {
    /// Returns the old entries. Freeing many schemas takes a while, so the caller does that without the lock.
    fn age(&mut self, now: Instant) -> Generation<T> {
        (self.young_bytes, self.young_since) = (0, now);
        std::mem::replace(&mut self.old, std::mem::take(&mut self.young))
    }
}

impl<T: Clone> Generations<T> {
    fn new(pool: &Arc<Pool>, quarters: usize) -> Generations<T> {
        let state = State { young: BTreeMap::new(), young_bytes: 0, young_since: clock::now(), old: BTreeMap::new() };
        Generations { pool: pool.clone(), quarters, state: Mutex::new(state) }
    }

    fn trim(&self, now: Instant) {
        let mut state = self.state.lock();
        let _dropped = (now >= state.young_since + TRIM_INTERVAL).then(|| state.age(now));
        drop(state);
    }

    fn get(&self, key: &[u8]) -> Option<T> {
        let mut state = self.state.lock();
        if let Some((value, ..)) = state.young.get(key) {
            return Some(value.clone());
        }
        let (value, bytes, _) = state.old.remove(key)?;
        drop(state);
        self.put(key, value.clone(), bytes);
        Some(value)
    }

    fn put(&self, key: &[u8], value: T, bytes: usize) {
        let (mut state, cost) = (self.state.lock(), bytes + key.len() + ENTRY_BYTES);
        let is_full = state.young_bytes + cost > self.pool.limit() / 8 * self.quarters && !state.young.is_empty();
        let _dropped = is_full.then(|| state.age(clock::now()));
        state.young_bytes += cost;
        state.young.insert(key.into(), (value, bytes, self.pool.charge(cost)));
        drop(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_in_use_stay_and_the_others_leave() {
        let cache = Generations::new(&Pool::new(Share::SchemaCache, 20 * (ENTRY_BYTES + 4)), 4);
        cache.put(b"used", 0, 0);
        for number in 1..1_000_u32 {
            cache.put(&number.to_be_bytes(), number, 0);
            assert_eq!(cache.get(b"used"), Some(0));
        }
        let state = cache.state.lock();
        assert!(state.young.len() + state.old.len() <= 20 && !state.old.contains_key(&1_u32.to_be_bytes()[..]));
    }

    #[test]
    fn an_entry_above_the_limit_stays_only_while_it_is_used() {
        let pool = Pool::new(Share::SchemaCache, 1_000);
        let (cache, start) = (Generations::new(&pool, 4), clock::now());
        cache.put(b"large", 0, 5_000);
        cache.trim(start + TRIM_INTERVAL);
        assert!(cache.get(b"large").is_some() && pool.used() > 5_000);
        (2..4).for_each(|round| cache.trim(start + TRIM_INTERVAL * round));
        assert_eq!(pool.used(), 0);
    }
}
