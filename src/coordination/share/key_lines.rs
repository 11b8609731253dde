//! The unfinished records of an ordered group, in one line for each key. Pure.
//!
//! The *head* of a line may be delivered, and the others are blocked. A line has several heads only if they were
//! held when the group became ordered. Records without a key are in no line.

use super::types::KeyHash;
use highwater_ids::Offset;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

#[derive(Debug, Default)]
pub(crate) enum Order {
    #[default]
    None,
    /// Nothing is delivered until the keys of the unfinished records are read. It began at this version.
    Unread(u64),
    Known(KeyLines),
}

#[derive(Clone, Copy, Debug, Default)]
struct Line {
    heads: u32,
    blocked: u32,
}

/// Invariant: `lines` counts the entries of the other two fields, and each line has a head.
#[derive(Debug, Default)]
pub(crate) struct KeyLines {
    lines: HashMap<KeyHash, Line>,
    heads: BTreeMap<Offset, KeyHash>,
    blocked: BTreeSet<(KeyHash, Offset)>,
}

impl KeyLines {
    pub(crate) fn add_head(&mut self, offset: Offset, key: KeyHash) {
        self.lines.entry(key).or_default().heads += 1;
        self.heads.insert(offset, key);
    }

    /// Puts the record behind its key's head. Returns false, and does nothing, if the key has none.
    pub(crate) fn block(&mut self, offset: Offset, key: KeyHash) -> bool {
        let Some(line) = self.lines.get_mut(&key) else { return false };
        line.blocked += 1;
        self.blocked.insert((key, offset));
        true
    }

    /// Forgets blocked records. This visits all of them.
    pub(crate) fn remove_blocked(&mut self, offsets: &Range<Offset>) {
        for (key, _) in self.blocked.extract_if(.., |(_, offset)| offsets.contains(offset)) {
            self.lines.entry(key).and_modify(|line| line.blocked -= 1);
        }
    }

    /// Forgets the heads within `offsets`. Returns the records that have taken their places.
    pub(crate) fn remove_heads(&mut self, offsets: Range<Offset>) -> Vec<Offset> {
        let mut new_heads = Vec::new();
        for (_, key) in Vec::from_iter(self.heads.extract_if(offsets, |_, _| true)) {
            let line = self.lines.get_mut(&key).expect("each head has a line");
            line.heads -= 1;
            if line.heads == 0 && line.blocked == 0 {
                self.lines.remove(&key);
            } else if line.heads == 0 {
                let next = *self.blocked.range((key, Offset::ZERO)..).next().expect("the line has a blocked record");
                *line = Line { heads: 1, blocked: line.blocked - 1 };
                self.blocked.remove(&next);
                self.heads.insert(next.1, key);
                new_heads.push(next.1);
            }
        }
        self.lines.shrink_to(4 * self.lines.len() + 64);
        new_heads
    }

    /// Returns the head with the most blocked records behind it, and their number.
    pub(crate) fn longest(&self) -> Option<(Offset, u32)> {
        let all = self.heads.iter().map(|(offset, key)| (*offset, self.lines[key].blocked));
        all.filter(|(_, blocked)| *blocked > 0).min_by_key(|(_, blocked)| Reverse(*blocked))
    }
}
