//! The newest offset of each key, in a table of fixed size. It holds a hash of 16 bytes for each key and not the key
//! itself, so a slot takes 24 bytes.

use highwater_ids::Offset;
use highwater_platform::random;
use std::hash::{DefaultHasher, Hasher};

/// Bytes that one slot of the table takes.
const SLOT_BYTES: usize = 24;

/// A hash, and the offset plus one. All zeros stand for a free slot, so that fresh memory need not be touched.
type Slot = [u64; 3];

/// Invariant: `count` ≤ `count_max` < the number of slots, so that a search always meets a free slot.
pub(crate) struct KeyMap {
    slots: Vec<Slot>,
    count: usize,
    count_max: usize,
    /// Drawn anew for each map. Without them, a client could make up keys with equal hashes, and one of them would be
    /// removed for the other.
    seeds: [u128; 2],
}

impl KeyMap {
    /// Makes a map that takes about `bytes_max` at most, and no more than `keys_max` keys need.
    pub(crate) fn new(bytes_max: usize, keys_max: u64) -> KeyMap {
        // A tenth of the slots stays free, because searches in a full table are slow.
        let slots = bytes_max / SLOT_BYTES;
        let keys_max = usize::try_from(keys_max).unwrap_or(usize::MAX);
        let count_max = (slots - slots.div_ceil(10)).min(keys_max).max(1);
        KeyMap {
            slots: vec![[0; 3]; count_max + count_max / 9 + 1],
            count: 0,
            count_max,
            seeds: [0; 2].map(|_: u8| random::uuid().as_u128()),
        }
    }

    /// Notes the newest offset of a key. Offsets must be noted in their order. Returns false if there is no room.
    pub(crate) fn note(&mut self, key: &[u8], offset: Offset) -> bool {
        let hash = self.hash(key);
        let place = self.place(hash);
        if self.slots[place][2] == 0 {
            if self.count == self.count_max {
                return false;
            }
            self.count += 1;
        }
        self.slots[place] = [hash[0], hash[1], offset.0.unsigned_abs() + 1];
        true
    }

    /// Returns the newest offset that was noted for this key.
    pub(crate) fn newest(&self, key: &[u8]) -> Option<Offset> {
        let found = self.slots[self.place(self.hash(key))][2].checked_sub(1)?;
        i64::try_from(found).ok().map(Offset)
    }

    /// Returns the slot with this hash, or the free one where it belongs.
    fn place(&self, hash: [u64; 2]) -> usize {
        let count = self.slots.len();
        let mut place = (hash[0] % count as u64) as usize;
        while self.slots[place][2] != 0 && self.slots[place][..2] != hash {
            place = (place + 1) % count;
        }
        place
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        self.seeds.map(|seed| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u128(seed);
            hasher.write(key);
            hasher.finish()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::HashMap;

    #[test]
    fn a_full_map_takes_known_keys_only() {
        let mut map = KeyMap::new(20 * SLOT_BYTES, 1_000);
        let noted = (0..100u8).take_while(|key| map.note(&[*key], Offset(i64::from(*key)))).count();
        assert_eq!(noted, 18, "a tenth of the slots stays free");
        assert!(map.note(&[3], Offset(500)) && !map.note(&[99], Offset(501)));
        assert_eq!((map.newest(&[3]), map.newest(&[99])), (Some(Offset(500)), None));
        assert!(KeyMap::new(0, 0).note(&[1], Offset(0)), "any map has room for one key, so that a pass moves on");
        assert_eq!(KeyMap::new(1 << 40, 90).slots.len(), 101, "few keys need little memory");
    }

    proptest! {
        #[test]
        fn it_agrees_with_a_map_of_whole_keys(keys in proptest::collection::vec("[a-d]{0,3}", 0..300)) {
            let mut map = KeyMap::new(1 << 20, keys.len() as u64);
            let mut expected = HashMap::new();
            for (offset, key) in (0..).zip(&keys) {
                prop_assert!(map.note(key.as_bytes(), Offset(offset)));
                expected.insert(key, Offset(offset));
            }
            for key in &keys {
                prop_assert_eq!(map.newest(key.as_bytes()), expected.get(key).copied());
            }
            prop_assert_eq!(map.newest(b"e"), None);
        }
    }
}
