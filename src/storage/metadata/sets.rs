//! The objects that each named set of `highwater apply` has declared, from feature level 6 on (decision 29).
//!
//! A member is the id of a topic, or a hash of another object's name. `admin_api/members.rs` makes them.

use crate::encoding::CodecError;
use highwater_proto::metadata::{SetsSection, StoredSet};
use highwater_telemetry::limits;
use imbl::{OrdMap, OrdSet};
use prost::Message;
use std::collections::BTreeMap;
use uuid::Uuid;

pub use highwater_proto::metadata::SetChange;

pub type Member = Uuid;
/// The members of each set, as a checkpoint holds them.
pub type SavedSets = BTreeMap<String, Vec<Member>>;

/// The members of one change. They take 160 KB of a command's 256 KiB.
pub const MEMBERS_PER_CHANGE: usize = 10_000;
const SETS_MAX: usize = 1_000;
/// The members of all sets together.
const MEMBERS_MAX: usize = 1_000_000;
const NAME_BYTES_MAX: usize = 253;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sets(pub OrdMap<String, DeclaredSet>);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeclaredSet {
    /// The random number of the command that last changed the set. It fences the commands that began earlier.
    pub run: u64,
    pub members: OrdSet<Member>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetRefusal {
    #[error("another `highwater apply` has begun to apply the set '{0}'")]
    Overtaken(String),
    #[error("the set '{0}' has just declared an object that was to be pruned")]
    Shared(String),
    #[error("the set '{0}' has not declared a topic that was to be pruned")]
    Foreign(String),
    #[error("the cluster remembers at most {SETS_MAX} sets, with {MEMBERS_MAX} objects in all; prune some first")]
    Full,
    #[error("the name of a set must have 1 to {NAME_BYTES_MAX} letters, digits, '.', '_', '-' and '/'")]
    Name,
}

impl Sets {
    /// Returns the sets after a change. The caller deletes the pruned topics.
    pub fn after(&self, change: &SetChange) -> Result<Sets, SetRefusal> {
        check_set_name(&change.name)?;
        let mut set = self.0.get(&change.name).cloned().unwrap_or_default();
        if set.run != change.run && set.run != change.expected_run {
            return Err(SetRefusal::Overtaken(change.name.clone()));
        }
        self.check_unshared(&change.name, &change.pruned_topics)?;
        if unpack(&change.pruned_topics).any(|topic| set.members.remove(&topic).is_none()) {
            return Err(SetRefusal::Foreign(change.name.clone()));
        }
        for member in unpack(&change.removed) {
            set.members.remove(&member);
        }
        set.members.extend(unpack(&change.added));
        let after = Sets(match change.is_last && set.members.is_empty() {
            true => self.0.without(&change.name),
            false => self.0.update(change.name.clone(), DeclaredSet { run: change.run, ..set }),
        });
        if after.0.len() > SETS_MAX || after.member_count() > MEMBERS_MAX { Err(SetRefusal::Full) } else { Ok(after) }
    }

    /// Fails if a set other than `name` has one of these members.
    pub fn check_unshared(&self, name: &str, members: &[u8]) -> Result<(), SetRefusal> {
        let has_one = |set: &DeclaredSet| unpack(members).any(|member| set.members.contains(&member));
        let other = self.0.iter().find(|(other, set)| *other != name && has_one(set));
        other.map_or(Ok(()), |(other, _)| Err(SetRefusal::Shared(other.clone())))
    }

    /// Reports how near the cluster is to its limits.
    pub fn note_usage(&self) {
        limits::SETS.note_usage(self.0.len(), SETS_MAX);
        limits::SET_MEMBERS.note_usage(self.member_count(), MEMBERS_MAX);
    }

    pub fn saved(&self) -> SavedSets {
        self.0.iter().map(|(name, set)| (name.clone(), set.members.iter().copied().collect())).collect()
    }

    /// Returns the changes that add the members of a checkpoint. They may be repeated.
    pub fn restoring(&self, saved: &SavedSets) -> Vec<SetChange> {
        let chunks = saved.iter().flat_map(|(name, all)| all.chunks(MEMBERS_PER_CHANGE).map(move |some| (name, some)));
        let change = |(name, members): (&String, &[Member])| SetChange {
            name: name.clone(),
            expected_run: self.0.get(name).map_or(0, |set| set.run),
            run: RESTORED_RUN,
            added: pack(members),
            ..SetChange::default()
        };
        chunks.map(change).collect()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.0.values().map(|set| set.members.len()).sum()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let stored = |(name, set): (&String, &DeclaredSet)| StoredSet {
            name: name.clone(),
            run: set.run,
            members: pack(&set.members),
        };
        SetsSection { sets: self.0.iter().map(stored).collect() }.encode_to_vec()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Sets, CodecError> {
        let section = SetsSection::decode(bytes).map_err(|error| CodecError::Malformed(error.to_string()))?;
        let set = |set: StoredSet| (set.name, DeclaredSet { run: set.run, members: unpack(&set.members).collect() });
        Ok(Sets(section.sets.into_iter().map(set).collect()))
    }
}

/// The run of a set that comes from a checkpoint.
const RESTORED_RUN: u64 = 1;

impl From<&SavedSets> for Sets {
    fn from(saved: &SavedSets) -> Sets {
        let set = |members: &Vec<Member>| DeclaredSet { run: RESTORED_RUN, members: members.iter().copied().collect() };
        Sets(saved.iter().map(|(name, members)| (name.clone(), set(members))).collect())
    }
}

pub fn check_set_name(name: &str) -> Result<(), SetRefusal> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte));
    if is_plain && (1..=NAME_BYTES_MAX).contains(&name.len()) { Ok(()) } else { Err(SetRefusal::Name) }
}

/// Writes members one after the other, as messages hold them.
pub fn pack<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<u8> {
    members.into_iter().flat_map(|member| member.into_bytes()).collect()
}

/// The reverse of [`pack`]. Ignores a rest of fewer than 16 bytes.
pub fn unpack(bytes: &[u8]) -> impl Iterator<Item = Member> + '_ {
    bytes.as_chunks::<16>().0.iter().copied().map(Uuid::from_bytes)
}
