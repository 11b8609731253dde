//! Keeps one copy of each name, because a million offsets share a few thousand topics.

use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;

/// With fewer names than this, unused ones are not searched for.
const KEPT_MIN: usize = 1_024;

/// The shared names. Bound: about twice the names in use, which their users bound.
#[derive(Default)]
pub(crate) struct Names {
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    names: HashSet<Arc<str>>,
    /// Unused names are removed once there are more names than this.
    sweep_at: usize,
}

impl Names {
    /// Returns the shared copy of `name`.
    pub(crate) fn share(&self, name: &str) -> Arc<str> {
        let mut kept = self.kept.lock();
        if let Some(shared) = kept.names.get(name) {
            return shared.clone();
        }
        if kept.names.len() >= kept.sweep_at.max(KEPT_MIN) {
            kept.names.retain(|name| Arc::strong_count(name) > 1);
            kept.names.shrink_to_fit();
            kept.sweep_at = 2 * kept.names.len();
        }
        let shared: Arc<str> = name.into();
        kept.names.insert(shared.clone());
        shared
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_names_share_one_copy_and_unused_ones_are_removed() {
        let names = Names::default();
        let (one, other) = (names.share("orders"), names.share("orders"));
        assert!(Arc::ptr_eq(&one, &other));
        for number in 0..10 * KEPT_MIN {
            names.share(&format!("passing-{number}"));
        }
        assert!(names.kept.lock().names.len() <= KEPT_MIN);
        assert!(Arc::ptr_eq(&one, &names.share("orders")), "in use, so it stayed");
    }
}
