//! Makes partitions take up the roles that an image gives them, many of them at a time.

use crate::partition::Partition;
use crate::status::RoleSnapshot;
use highwater_metadata::image::Image;
use highwater_platform::{clock, threads};
use std::sync::Arc;

/// Up to this many partitions change roles in the calling task. More of them are spread over threads, so that a
/// failover of thousands of partitions is quick.
const INLINE_MAX: usize = 8;
const APPLYING_THREADS: usize = 8;

/// A partition with its role before and after.
pub(crate) type RoleChange = (Arc<Partition>, RoleSnapshot, RoleSnapshot);

/// Shows the image to all `partitions`, which take up their roles.
pub(crate) async fn apply_all(partitions: Vec<Arc<Partition>>, image: Arc<Image>) -> Vec<RoleChange> {
    fn apply(partitions: &[Arc<Partition>], image: &Image) -> Vec<RoleChange> {
        let now = clock::now();
        let moved = partitions.iter().map(|partition| {
            let (before, role_snapshot) = partition.apply(image, now);
            (partition.clone(), before, role_snapshot)
        });
        moved.collect()
    }
    if partitions.len() <= INLINE_MAX {
        return apply(&partitions, &image);
    }
    let share = partitions.len().div_ceil(APPLYING_THREADS);
    let parts: Vec<_> = partitions
        .chunks(share)
        .map(|part| {
            let (part, image) = (part.to_vec(), image.clone());
            threads::spawn_blocking(move || apply(&part, &image))
        })
        .collect();
    let mut moved = Vec::with_capacity(partitions.len());
    for part in parts {
        moved.extend(part.await.expect("applying an image does not panic"));
    }
    moved
}
