//! The groups of a login, as its token lists them.

use aws_lc_rs::digest::{Context, SHA256};
use highwater_budget::{Lease, Share, pool};
use highwater_platform::random;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// In an ACL, this name stands for every login that has any group.
const ANY_GROUP: &str = "*";

/// Cheap to clone and to compare. The default has no groups.
#[derive(Clone, Default)]
pub struct Groups(Option<Arc<Membership>>);

struct Membership {
    digest: [u8; 32],
    form: Form,
    _memory: Lease,
}

enum Form {
    /// Sorted.
    Names(Vec<String>),
    Fingerprints(Fingerprints),
}

/// Short hashes of all groups of a login, because their names are too long for a cookie or a share group's state.
///
/// The salt is drawn after the token was issued. So nobody can choose a name that matches, and the chance of a match between
/// 1,000 groups and 20,000 other names is below one in ten million.
///
/// A list of only the groups that ACLs name would send everybody to the issuer whenever an ACL names a new group.
struct Fingerprints {
    salt: [u8; 16],
    /// Sorted.
    hashes: Vec<[u8; 6]>,
}

impl Groups {
    pub fn of(names: impl IntoIterator<Item = String>) -> Groups {
        let names = Vec::from_iter(BTreeSet::from_iter(names.into_iter().filter(|name| !name.is_empty())));
        let bytes = names.iter().map(|name| size_of::<String>() + name.len().next_multiple_of(16)).sum();
        let digest = hash(names.iter().map(String::as_bytes));
        Groups::new(digest, bytes, Form::Names(names))
    }

    /// Reads the result of [`Groups::pack`].
    pub fn unpack(packed: &[u8]) -> Groups {
        let Some((salt, hashes)) = packed.split_first_chunk() else { return Groups::default() };
        let all = Fingerprints { salt: *salt, hashes: hashes.as_chunks().0.to_vec() };
        // No list of names begins with an empty one.
        Groups::new(hash([&[][..], packed]), hashes.len(), Form::Fingerprints(all))
    }

    fn new(digest: [u8; 32], bytes: usize, form: Form) -> Groups {
        let membership = || Membership { digest, form, _memory: pool(Share::Connections).charge(bytes) };
        Groups((bytes > 0).then(membership).map(Arc::new))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the sorted names. Unpacked groups have none.
    pub fn names(&self) -> &[String] {
        match self.form() {
            Some(Form::Names(names)) => names,
            _ => &[],
        }
    }

    /// Equal digests mean equal groups.
    pub(crate) fn digest(&self) -> Option<[u8; 32]> {
        self.0.as_ref().map(|membership| membership.digest)
    }

    /// Returns those of the `named` groups that this login belongs to, sorted.
    pub(crate) fn among(&self, named: &BTreeSet<Arc<str>>) -> Arc<[Arc<str>]> {
        let mut own: BTreeSet<&Arc<str>> = match self.form() {
            None => return Arc::default(),
            Some(Form::Names(names)) => names.iter().filter_map(|name| named.get(name.as_str())).collect(),
            Some(Form::Fingerprints(all)) => named.iter().filter(|name| all.contain(name)).collect(),
        };
        own.extend(named.get(ANY_GROUP));
        own.into_iter().cloned().collect()
    }

    /// Returns a short form, which tells whether a name is among the groups but does not list them.
    pub fn pack(&self) -> Vec<u8> {
        let pack = |all: &Fingerprints| [&all.salt[..], all.hashes.as_flattened()].concat();
        match self.form() {
            None => Vec::new(),
            Some(Form::Fingerprints(all)) => pack(all),
            Some(Form::Names(names)) => {
                let mut all = Fingerprints { salt: random::uuid().into_bytes(), hashes: Vec::new() };
                all.hashes = names.iter().map(|name| all.hash_of(name)).collect();
                all.hashes.sort_unstable();
                pack(&all)
            }
        }
    }

    fn form(&self) -> Option<&Form> {
        self.0.as_ref().map(|membership| &membership.form)
    }
}

impl Fingerprints {
    fn contain(&self, name: &str) -> bool {
        self.hashes.binary_search(&self.hash_of(name)).is_ok()
    }

    fn hash_of(&self, name: &str) -> [u8; 6] {
        let whole = hash([&self.salt, name.as_bytes()]);
        std::array::from_fn(|at| whole[at])
    }
}

/// Hashes each part with its length, so that different lists have different hashes.
pub(crate) fn hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> [u8; 32] {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    let digest = context.finish();
    std::array::from_fn(|at| digest.as_ref()[at])
}

impl PartialEq for Groups {
    fn eq(&self, other: &Groups) -> bool {
        self.digest() == other.digest()
    }
}

impl Eq for Groups {}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.names().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(names: &[&str]) -> Groups {
        Groups::of(names.iter().map(ToString::to_string))
    }

    #[test]
    fn names_and_fingerprints_find_the_same_groups() {
        let named = BTreeSet::from(["*", "a", "ab", "c"].map(Arc::from));
        for (own, expected) in [(&["c", "b", "a"][..], &["*", "a", "c"][..]), (&["A"], &["*"]), (&[""], &[])] {
            for groups in [groups(own), Groups::unpack(&groups(own).pack())] {
                assert_eq!(Vec::from_iter(groups.among(&named).iter().map(|name| &**name)), expected);
            }
        }
    }

    #[test]
    fn only_the_set_of_names_counts() {
        assert_eq!(groups(&["b", "a", "a"]), groups(&["a", "b"]));
        assert_ne!(groups(&["a", "b"]), groups(&["ab"]));
    }
}
