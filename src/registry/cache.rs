//! Keeps schemas unpacked and parsed, within a bound. The keys are fingerprints, so no entry is ever outdated.

use super::content::Content;
use super::error::Outcome;
use highwater_proto::metadata::StoredSchema;
use highwater_schema::Schema;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Memory of an entry besides its texts.
const ENTRY_BYTES: usize = 256;

pub(crate) struct Cache {
    contents: Generations<Arc<Content>>,
    /// Failures are kept too, or each record with a broken copied schema would have it parsed again.
    parsed: Generations<Outcome<Arc<Schema>>>,
}

impl Cache {
    pub(crate) fn new(bytes_max: usize) -> Cache {
        Cache { contents: Generations::new(bytes_max / 4), parsed: Generations::new(bytes_max / 4 * 3) }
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
    bytes_max: usize,
    state: Mutex<State<T>>,
}

struct State<T> {
    young: BTreeMap<Box<[u8]>, (T, usize)>,
    young_bytes: usize,
    old: BTreeMap<Box<[u8]>, (T, usize)>,
}

impl<T: Clone> Generations<T> {
    fn new(bytes_max: usize) -> Generations<T> {
        Generations {
            bytes_max,
            state: Mutex::new(State { young: BTreeMap::new(), young_bytes: 0, old: BTreeMap::new() }),
        }
    }

    fn get(&self, key: &[u8]) -> Option<T> {
        let mut state = self.state.lock();
        if let Some((value, _)) = state.young.get(key) {
            return Some(value.clone());
        }
        let (value, bytes) = state.old.remove(key)?;
        drop(state);
        self.put(key, value.clone(), bytes);
        Some(value)
    }

    fn put(&self, key: &[u8], value: T, bytes: usize) {
        let (mut state, cost) = (self.state.lock(), bytes + key.len() + ENTRY_BYTES);
        let mut dropped = BTreeMap::new();
        if state.young_bytes + cost > self.bytes_max / 2 && !state.young.is_empty() {
            let young = std::mem::take(&mut state.young);
            (dropped, state.young_bytes) = (std::mem::replace(&mut state.old, young), 0);
        }
        state.young_bytes += cost;
        state.young.insert(key.into(), (value, bytes));
        // Freeing many schemas takes a while.
        drop(state);
        drop(dropped);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_in_use_stay_and_the_others_leave() {
        let cache = Generations::new(20 * (ENTRY_BYTES + 4));
        cache.put(b"used", 0, 0);
        for number in 1..1_000_u32 {
            cache.put(&number.to_be_bytes(), number, 0);
            assert_eq!(cache.get(b"used"), Some(0));
        }
        let state = cache.state.lock();
        assert!(state.young.len() + state.old.len() <= 20 && !state.old.contains_key(&1_u32.to_be_bytes()[..]));
    }
}
