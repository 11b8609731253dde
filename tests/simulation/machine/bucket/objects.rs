//! The contents of one bucket.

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
}

impl Bucket {
    /// Returns the objects below a directory, in the order of their names.
    pub fn below<'a>(&'a self, directory: &str) -> impl Iterator<Item = (&'a String, &'a Object)> + use<'a> {
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        self.objects.range(prefix.clone()..).take_while(move |(name, _)| name.starts_with(&prefix))
    }

    pub(super) fn write(&mut self, name: String, object: Object) {
        if self.objects.get(&name).is_some_and(|old| old.bytes != object.bytes) {
            self.replaced.push(name.clone());
        }
        self.objects.insert(name, object);
    }
}
