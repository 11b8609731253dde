//! Finds the image's groups of an offsets partition. That takes a hash of every name in the cluster, so the loads of one
//! failover share one search.

use highwater_ids::RaftIndex;
use highwater_metadata::group_partition::partition_for;
use highwater_metadata::image::Image;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The names that no load has taken yet, by partition, with the index of the image that they are from.
#[derive(Default)]
pub(crate) struct StoredNames(Mutex<(RaftIndex, BTreeMap<i32, Vec<String>>)>);

impl StoredNames {
    /// Returns the names of a partition whose groups have not changed `since` that index. A search also keeps the
    /// names of the other partitions that are `loading`. The topic has `count` partitions.
    pub(crate) fn take(
        &self,
        partition: i32,
        since: RaftIndex,
        loading: &[i32],
        count: i32,
        image: &Image,
    ) -> Vec<String> {
        let (index, names) = &mut *self.0.lock();
        if *index < since || !names.contains_key(&partition) {
            *index = image.index;
            *names = loading.iter().chain([&partition]).map(|number| (*number, Vec::new())).collect();
            for name in image.groups.groups.keys() {
                if let Some(list) = names.get_mut(&partition_for(name, count)) {
                    list.push(name.clone());
                }
            }
        }
        names.remove(&partition).unwrap_or_default()
    }

    /// Drops the names of a partition that will not be loaded.
    pub(crate) fn forget(&self, partition: i32) {
        self.0.lock().1.remove(&partition);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::group_change::GroupHeader;
    use highwater_metadata::image::groups::Group;

    #[test]
    fn a_search_serves_only_the_loads_that_began_before_it() {
        let group = Group::new(GroupHeader::Share { epoch: 0, tenure: 0, topics_hash: 0, is_whole: true });
        let (names, mut image) = (StoredNames::default(), Image::default());
        for name in ["c", "d", "e"] {
            image.groups.groups.insert(name.into(), group.clone().into());
        }
        assert_eq!(names.take(0, image.index, &[1, 2], 3, &image), ["c"]);
        assert_eq!(names.take(1, image.index, &[2], 3, &Image::default()), ["d"]);
        image.groups.groups.insert("h".into(), group.into());
        image.index = RaftIndex(1);
        assert_eq!(names.take(2, image.index, &[], 3, &image), ["e", "h"]);
    }
}
