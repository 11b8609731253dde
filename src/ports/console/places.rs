//! Shares a node's places for requests or for live pages among the visitors.
//!
//! Every account of the issuer may sign on. So one login gets only a part of the places, and some stay free for admin
//! tokens and certificates, which are the way in during an emergency.

use highwater_admin::gate::caller::Caller;
use parking_lot::Mutex;
use std::sync::Arc;

pub(crate) const PLACES_MAX: usize = 64;
const OF_ALL_LOGINS_MAX: usize = 56;
const OF_ONE_LOGIN_MAX: usize = 16;

/// For each taken place, the name of its login, if it has one. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Places(Arc<Mutex<Vec<Option<String>>>>);

/// Is given back when it is dropped.
pub(crate) struct Place(Places, Option<String>);

impl Places {
    pub(crate) fn take(&self, caller: &Caller) -> Option<Place> {
        self.take_for(caller.login.as_ref().map(|_| caller.name.clone()))
    }

    fn take_for(&self, login: Option<String>) -> Option<Place> {
        let mut taken = self.0.lock();
        let has_its_part = taken.iter().flatten().count() >= OF_ALL_LOGINS_MAX
            || taken.iter().filter(|other| **other == login).count() >= OF_ONE_LOGIN_MAX;
        if taken.len() >= PLACES_MAX || (login.is_some() && has_its_part) {
            return None;
        }
        taken.push(login.clone());
        Some(Place(self.clone(), login))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.0.0.lock();
        if let Some(at) = taken.iter().position(|other| *other == self.1) {
            taken.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_leave_places_to_each_other_and_to_tokens() {
        let places = Places::default();
        let take_all =
            |login: Option<&str>| Vec::from_iter(std::iter::from_fn(|| places.take_for(login.map(String::from))));
        let held = [Some("a"), Some("b"), Some("c"), Some("d"), Some("e"), None].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [16, 16, 16, 8, 0, 8]);
        drop(held);
        assert_eq!(take_all(None).len(), PLACES_MAX);
    }
}
