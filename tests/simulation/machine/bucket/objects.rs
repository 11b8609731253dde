//! The contents of one bucket, and the requests that have changed them.

use crate::machine::host::Host;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct Object {
    pub bytes: Bytes,
    /// The true time of the write.
    pub written_at: Duration,
}

#[derive(Clone, Debug, Default)]
pub struct Bucket {
    pub objects: BTreeMap<String, Object>,
    /// The names of the objects that a write has replaced by other bytes.
    pub replaced: Vec<String>,
    /// The nodes' writes and deletions, in the order of their arrival.
    pub changes: Vec<Change>,
}

#[derive(Clone, Debug)]
pub struct Change {
    pub name: String,
    pub effect: Effect,
    pub request: Arrival,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Written(Bytes),
    Deleted,
    /// The bucket was too full for the write.
    Refused,
}

/// The sender of a request, and the true times of its way.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    pub host: Host,
    pub sent_at: Duration,
    pub at: Duration,
}

impl Bucket {
    /// Returns the objects below a directory, in the order of their names.
    pub fn below<'a>(&'a self, directory: &str) -> impl Iterator<Item = (&'a String, &'a Object)> + use<'a> {
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        self.objects.range(prefix.clone()..).take_while(move |(name, _)| name.starts_with(&prefix))
    }

    /// Returns the place in `changes` at which a node first deleted an object.
    pub fn first_deletion(&self, name: &str) -> Option<usize> {
        self.changes.iter().position(|change| change.effect == Effect::Deleted && change.name == name)
    }

    pub(super) fn change(&mut self, name: String, effect: Effect, request: Arrival) {
        match &effect {
            Effect::Written(bytes) => {
                let old = self.objects.insert(name.clone(), Object { bytes: bytes.clone(), written_at: request.at });
                self.replaced.extend(old.filter(|old| old.bytes != *bytes).map(|_| name.clone()));
            }
            Effect::Deleted => drop(self.objects.remove(&name)),
            Effect::Refused => {}
        }
        self.changes.push(Change { name, effect, request });
    }
}
