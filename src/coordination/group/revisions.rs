//! Tracks which revisions of a group this coordinator wrote or loaded.
//!
//! The next write may follow the image's revision only if it is one of these. Otherwise a write that was computed from
//! another state would be accepted.

/// Invariant: sent revisions are higher than the committed one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Revisions {
    /// The revision of the last write known to be committed, or of the loaded state; 0 if the group is not in the
    /// image.
    committed: u64,
    /// The first and the last revision sent since then. It is not known whether they landed.
    sent: Option<(u64, u64)>,
    /// One of the sent changes removes the group.
    may_be_gone: bool,
}

impl Revisions {
    /// The image holds the group at this revision; 0 if it does not hold the group.
    pub(crate) fn at(committed: u64) -> Revisions {
        Revisions { committed, sent: None, may_be_gone: false }
    }

    /// Notes that a change with this revision is being sent.
    pub(crate) fn note_sent(&mut self, revision: u64, removes: bool) {
        let first = self.sent.map_or(revision, |(first, _)| first);
        self.sent = Some((first, revision));
        self.may_be_gone |= removes;
    }

    /// Tells whether a group that is missing from the image may be deleted, or never have been written. It is neither
    /// if its first write was sent, because that may still land.
    pub(crate) fn may_be_gone(&self) -> bool {
        (self.committed == 0 && self.sent.is_none()) || self.may_be_gone
    }

    /// Tells whether this coordinator wrote or loaded the revision that the image holds.
    pub(crate) fn is_own(&self, stored: u64) -> bool {
        stored <= self.committed || self.sent.is_some_and(|(first, last)| (first..=last).contains(&stored))
    }

    /// Returns the revision that the next change follows. The image holds `stored`, and may be behind.
    pub(crate) fn expected(&self, stored: u64) -> u64 {
        let is_later = stored > self.committed && self.is_own(stored);
        let is_gone = stored == 0 && self.may_be_gone;
        if is_later || is_gone { stored } else { self.committed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_write_follows_the_coordinators_own_revisions_only() {
        let mut own = Revisions::at(5);
        assert_eq!((own.expected(5), own.expected(4), own.expected(0)), (5, 5, 5), "the image may be behind");
        assert!(own.is_own(5) && own.is_own(0));
        assert_eq!((own.expected(7), own.is_own(7)), (5, false), "another coordinator wrote revision 7");
        own.note_sent(6, false);
        own.note_sent(8, false);
        assert_eq!((own.expected(5), own.expected(6), own.expected(8), own.expected(9)), (5, 6, 8, 5));
        own.note_sent(9, true);
        assert_eq!((own.expected(0), own.expected(5), own.expected(9)), (0, 5, 9));
        assert!(own.may_be_gone() && !Revisions::at(9).may_be_gone() && Revisions::default().may_be_gone());
    }

    #[test]
    fn a_group_may_exist_once_its_first_write_was_sent() {
        let mut own = Revisions::default();
        own.note_sent(1, false);
        assert!(!own.may_be_gone(), "the write may still be applied");
        assert_eq!((own.expected(0), own.expected(1), own.is_own(1)), (0, 1, true));
        own.note_sent(2, true);
        assert!(own.may_be_gone());
    }
}
