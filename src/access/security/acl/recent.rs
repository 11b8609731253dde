//! Remembers recent decisions for logins with groups. Such a decision may take a search for each of hundreds of groups.

use highwater_metadata::access::acl::{Operation, ResourceType};
use parking_lot::Mutex;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::OnceLock;

/// With the longest names, the table takes 2.5 MB.
const PLACES: usize = 8_192;
const NAME_BYTES_MAX: usize = 255;

/// A table of a fixed size, in which a decision replaces the one before it at its place.
#[derive(Default)]
pub(super) struct RecentDecisions(OnceLock<Vec<Mutex<Option<Remembered>>>>);

/// The number of a client's permissions, and what the client wants to do.
pub(super) type Question = (u64, Operation, ResourceType);

struct Remembered {
    question: Question,
    name: Box<str>,
    is_allowed: bool,
}

impl RecentDecisions {
    pub(super) fn get_or(&self, question: Question, name: &str, decide: impl FnOnce() -> bool) -> bool {
        let places = self.0.get_or_init(|| (0..PLACES).map(|_| Mutex::default()).collect());
        let place = &places[BuildHasherDefault::<DefaultHasher>::new().hash_one((question, name)) as usize % PLACES];
        if let Some(known) = place.lock().as_ref().filter(|known| known.question == question && *known.name == *name) {
            return known.is_allowed;
        }
        let is_allowed = decide();
        if name.len() <= NAME_BYTES_MAX {
            *place.lock() = Some(Remembered { question, name: name.into(), is_allowed });
        }
        is_allowed
    }
}
