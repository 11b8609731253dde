//! Collects the content of a group's next write: the members that changed, and ids for their opaque bytes.
//!
//! Invariant: a write holds every member that changed since the last write known to be committed. So the write has the
//! same effect whether or not an earlier write with an unknown outcome was applied.

use super::effect::Attempt;
use bytes::Bytes;
use highwater_metadata::group_change::{BlobId, GroupHeader, GroupMember, GroupWrite, Rebalance};
use highwater_metadata::image::groups;
use highwater_metadata::raft::types::digest;
use std::collections::{BTreeMap, HashMap};

/// The heap of one changed member's id, or of the entries for one blob.
const ENTRY_BYTES: usize = 192;

#[derive(Clone, Debug, Default)]
pub(crate) struct Draft {
    attempts: u64,
    /// Members that changed, with the first attempt that can hold the change.
    changed: BTreeMap<String, Attempt>,
    ids: HashMap<Bytes, BlobId>,
    blobs: BTreeMap<BlobId, Blob>,
}

#[derive(Clone, Debug)]
struct Blob {
    bytes: Bytes,
    /// Number of references from members of the state machine.
    uses: u32,
    /// A write has carried these bytes. Until a later write is committed, their id must not be given to other bytes.
    was_sent: bool,
    /// The first attempt that no longer refers to these bytes.
    idle_since: Attempt,
}

impl Draft {
    /// Starts from the bytes that the image holds. Call [`Draft::adopt`] for each reference of its members.
    pub(crate) fn restore(group: &groups::Group) -> Draft {
        let mut draft = Draft::default();
        for (id, blob) in &group.blobs {
            let held = Blob { bytes: blob.bytes.clone(), uses: 0, was_sent: true, idle_since: Attempt(0) };
            draft.ids.insert(blob.bytes.clone(), *id);
            draft.blobs.insert(*id, held);
        }
        draft
    }

    /// Counts one more reference to bytes that [`Draft::restore`] found. Returns false if they were not there.
    pub(crate) fn adopt(&mut self, id: BlobId) -> bool {
        self.blobs.get_mut(&id).map(|blob| blob.uses += 1).is_some()
    }

    /// Notes that the members are as the image holds them.
    pub(crate) fn forget_changes(&mut self) {
        self.changed.clear();
    }

    /// Tells whether nothing has changed since the last write known to be committed.
    pub(crate) fn is_unchanged(&self) -> bool {
        self.changed.is_empty()
    }

    /// Tells whether the image may lack the member's latest change.
    pub(crate) fn is_changed(&self, member: &str) -> bool {
        self.changed.contains_key(member)
    }

    /// Estimates the heap without the opaque bytes, which count for their members.
    pub(crate) fn heap_bytes(&self) -> usize {
        (self.changed.len() + self.blobs.len()) * ENTRY_BYTES
    }

    /// Counts one more reference to these bytes, and returns their id.
    pub(crate) fn acquire(&mut self, bytes: &Bytes) -> BlobId {
        let id = match self.ids.get(bytes) {
            Some(id) => *id,
            None => {
                let mut id = BlobId(digest(bytes));
                while self.blobs.contains_key(&id) {
                    id = BlobId(id.0.wrapping_add(1));
                }
                let blob = Blob { bytes: bytes.clone(), uses: 0, was_sent: false, idle_since: Attempt(0) };
                self.ids.insert(bytes.clone(), id);
                self.blobs.insert(id, blob);
                id
            }
        };
        self.blobs.get_mut(&id).expect("ids and blobs hold the same").uses += 1;
        id
    }

    /// Counts one reference fewer.
    pub(crate) fn release(&mut self, id: BlobId) {
        let next = self.next();
        let Some(blob) = self.blobs.get_mut(&id) else { return };
        blob.uses = blob.uses.saturating_sub(1);
        if blob.uses > 0 {
            return;
        }
        blob.idle_since = next;
        if !blob.was_sent {
            let bytes = blob.bytes.clone();
            self.ids.remove(&bytes);
            self.blobs.remove(&id);
        }
    }

    pub(crate) fn bytes(&self, id: BlobId) -> Bytes {
        self.blobs.get(&id).map(|blob| blob.bytes.clone()).unwrap_or_default()
    }

    /// Notes that the member is new, changed or gone.
    pub(crate) fn mark_changed(&mut self, member: &str) {
        let next = self.next();
        match self.changed.get_mut(member) {
            Some(since) => *since = next,
            None => {
                self.changed.insert(member.to_string(), next);
            }
        }
    }

    /// Returns the members that the next write stores or removes.
    pub(crate) fn changed(&self) -> impl Iterator<Item = &String> {
        self.changed.keys()
    }

    /// Returns the number of the next write.
    pub(crate) fn next(&self) -> Attempt {
        Attempt(self.attempts + 1)
    }

    /// Builds the next write. `member` returns a member's present state, or `None` if it is gone.
    pub(crate) fn write(
        &mut self,
        header: GroupHeader,
        rebalance: Option<Rebalance>,
        member: impl Fn(&str) -> Option<GroupMember>,
    ) -> (Attempt, GroupWrite) {
        self.attempts += 1;
        let mut write = GroupWrite { header, put: Vec::new(), removed: Vec::new(), blobs: Vec::new(), rebalance };
        for id in self.changed.keys() {
            let Some(member) = member(id) else {
                write.removed.push(id.clone());
                continue;
            };
            write.put.push((id.clone(), member));
        }
        let mut named = BTreeMap::new();
        for blob in write.put.iter().flat_map(|(_, member)| member.blobs()).chain(write.header.blobs().iter().copied())
        {
            if let Some(held) = self.blobs.get_mut(&blob) {
                held.was_sent = true;
                named.entry(blob).or_insert_with(|| held.bytes.clone());
            }
        }
        write.blobs = named.into_iter().collect();
        (Attempt(self.attempts), write)
    }

    /// Forgets the changes that this attempt carried, because the image holds them now.
    pub(crate) fn committed(&mut self, attempt: Attempt) {
        self.changed.retain(|_, since| *since > attempt);
        let ids = &mut self.ids;
        self.blobs.retain(|_, blob| {
            let stays = blob.uses > 0 || blob.idle_since > attempt;
            if !stays {
                ids.remove(&blob.bytes);
            }
            stays
        });
        self.ids.shrink_to(2 * self.ids.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::group_change::ClassicMember;
    use std::collections::BTreeSet;

    fn header() -> GroupHeader {
        GroupHeader::Classic {
            protocol_type: "consumer".into(),
            protocol: None,
            generation: 1,
            leader: None,
            is_whole: true,
        }
    }

    fn member(blob: BlobId) -> GroupMember {
        GroupMember::Classic(ClassicMember { protocols: vec![("range".into(), blob)], ..ClassicMember::default() })
    }

    fn put(write: &GroupWrite) -> BTreeSet<&str> {
        write.put.iter().map(|(id, _)| id.as_str()).collect()
    }

    #[test]
    fn a_write_carries_all_changes_since_the_last_committed_write() {
        let mut draft = Draft::default();
        let blob = draft.acquire(&Bytes::from_static(b"topics"));
        assert_eq!(draft.acquire(&Bytes::from_static(b"topics")), blob, "equal bytes are stored once");
        let all = |_: &str| Some(member(blob));
        draft.mark_changed("a");
        draft.mark_changed("b");
        let (first, write) = draft.write(header(), None, all);
        assert_eq!((put(&write), write.blobs.len()), (BTreeSet::from(["a", "b"]), 1));
        // The outcome of this write is unknown, so the next one holds all of it again.
        draft.mark_changed("c");
        let (second, write) = draft.write(header(), None, |id| (id != "a").then(|| member(blob)));
        assert_eq!((put(&write), &write.removed[..]), (BTreeSet::from(["b", "c"]), &["a".to_string()][..]));
        draft.mark_changed("b");
        draft.committed(second);
        let (_, write) = draft.write(header(), None, all);
        assert_eq!((put(&write), write.removed.len()), (BTreeSet::from(["b"]), 0), "b changed after that write");
        draft.committed(first);
    }

    #[test]
    fn an_id_is_free_again_once_the_image_does_not_hold_its_bytes() {
        let mut draft = Draft::default();
        let blob = draft.acquire(&Bytes::from_static(b"x"));
        draft.release(blob);
        assert!(draft.blobs.is_empty() && draft.ids.is_empty(), "no write carried these bytes");
        let blob = draft.acquire(&Bytes::from_static(b"x"));
        draft.mark_changed("a");
        let (first, _) = draft.write(header(), None, |_| Some(member(blob)));
        draft.release(blob);
        draft.mark_changed("a");
        draft.committed(first);
        assert_eq!(draft.blobs.len(), 1, "the image still holds the bytes");
        let (second, _) = draft.write(header(), None, |_| None);
        draft.committed(second);
        assert!(draft.blobs.is_empty() && draft.ids.is_empty());
    }

    #[test]
    fn different_bytes_with_equal_hashes_get_different_ids() {
        let mut draft = Draft::default();
        let blob = draft.acquire(&Bytes::from_static(b"x"));
        draft.ids.clear();
        let other = draft.acquire(&Bytes::from_static(b"x"));
        assert_eq!(other, BlobId(blob.0.wrapping_add(1)));
    }
}
