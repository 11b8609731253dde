//! Counts the members that support each protocol. The protocols that they have in common are then found without a look
//! at every member.

use highwater_metadata::group_change::BlobId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Supporters {
    members: usize,
    /// The number of members that support each protocol.
    each: BTreeMap<String, usize>,
}

impl Supporters {
    /// Counts a member with these protocols.
    pub(crate) fn add(&mut self, protocols: &[(String, BlobId)]) {
        self.members += 1;
        for name in names(protocols) {
            *self.each.entry(name.to_string()).or_default() += 1;
        }
    }

    /// Removes a member with these protocols from the counts.
    pub(crate) fn remove(&mut self, protocols: &[(String, BlobId)]) {
        self.members -= 1;
        for name in names(protocols) {
            let count = self.each.get_mut(name).expect("each member's protocols are counted");
            *count -= 1;
            if *count == 0 {
                self.each.remove(name);
            }
        }
    }

    /// Tells whether all members support the protocol `name`.
    pub(crate) fn all_support(&self, name: &str) -> bool {
        self.each.get(name).copied().unwrap_or(0) == self.members
    }

    /// Tells whether all members support the protocol `name`, without the member that is being replaced. `replaced`
    /// holds that member's protocols; `None` if no member is being replaced.
    pub(crate) fn all_others_support(&self, replaced: Option<&[(String, BlobId)]>, name: &str) -> bool {
        let own = replaced.is_some_and(|protocols| protocols.iter().any(|(own, _)| own == name));
        let count = self.each.get(name).copied().unwrap_or(0);
        count - usize::from(own) == self.members - usize::from(replaced.is_some())
    }
}

/// Returns the name of each protocol once, because a client may send a name twice.
fn names(protocols: &[(String, BlobId)]) -> BTreeSet<&str> {
    protocols.iter().map(|(name, _)| name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_member_does_not_count() {
        let of = |names: &[&str]| -> Vec<_> { names.iter().map(|name| (name.to_string(), BlobId(1))).collect() };
        let (one, two) = (of(&["range", "range", "sticky"]), of(&["sticky"]));
        let mut supporters = Supporters::default();
        assert!(supporters.all_others_support(None, "range"), "a group without members accepts every protocol");
        supporters.add(&one);
        supporters.add(&two);
        assert!(supporters.all_support("sticky") && !supporters.all_support("range"));
        assert!(supporters.all_others_support(None, "sticky") && !supporters.all_others_support(None, "range"));
        assert!(
            supporters.all_others_support(Some(&two), "range") && !supporters.all_others_support(Some(&one), "range")
        );
        supporters.remove(&two);
        assert!(supporters.all_others_support(None, "range") && !supporters.all_others_support(None, "other"));
        supporters.remove(&one);
        assert_eq!(supporters, Supporters::default());
    }
}
