//! Decides whether this node's cluster is a *second* one: empty nodes have formed it in the place of one that still exists.
//!
//! A node that is left over from a dead cluster calls its voters just as a survivor does. So a cluster gives way only
//! while it is young, and nothing shows that an operator wants it. Its id tells its age.

use highwater_ids::ClusterId;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_platform::{clock, random};
use uuid::Builder;

/// Long enough for survivors that are repaired only after some holidays.
const YOUNG_FOR_MS: i64 = 7 * 86_400_000;

/// Returns the id for a cluster that forms now.
pub(crate) fn new_id() -> ClusterId {
    id_at(clock::wall_ms())
}

/// Returns a UUID of version 7, whose first 48 bits are the time.
fn id_at(time_ms: i64) -> ClusterId {
    let [_, _, _, _, _, _, chance @ ..] = random::uuid().into_bytes();
    ClusterId(Builder::from_unix_timestamp_millis(time_ms.unsigned_abs(), &chance).into_uuid())
}

/// Returns `None` for a cluster that a release before 0.6 has formed.
fn formed_at_ms(ClusterId(id): ClusterId) -> Option<i64> {
    (id.get_version_num() == 7).then(|| (id.as_u64_pair().0 >> 16).cast_signed())
}

/// Tells whether the image's cluster must stop, now that the cluster `other` misses a member in the place of this node.
///
/// Both sides compare the same two ids, so at most one of them stops. An id without a time counts as the oldest.
pub(crate) fn gives_way(image: &Image, other: ClusterId, now_ms: i64) -> bool {
    let bucket = &image.tiers.bucket;
    let is_restored = bucket.inherited_checkpoint > 0 || bucket.ownership == Ownership::Restoring;
    let formed = formed_at_ms(image.cluster_id);
    let is_young = formed.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < YOUNG_FOR_MS);
    is_young && formed > formed_at_ms(other) && !is_restored && image.last_recovery().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn only_the_younger_cluster_gives_way_and_only_until_it_is_established() {
        let (first, second, undated) = (id_at(1_000), id_at(2_000), ClusterId(random::uuid()));
        let image = |id| {
            let mut image = Image::default();
            image.apply(
                highwater_ids::RaftIndex(1),
                &highwater_metadata::command::Command::FormCluster { cluster_id: id },
            );
            image
        };
        assert!(gives_way(&image(second), first, 3_000) && gives_way(&image(second), undated, 3_000));
        assert!(!gives_way(&image(first), second, 3_000) && !gives_way(&image(undated), first, 3_000));
        assert!(!gives_way(&image(second), first, 2_000 + YOUNG_FOR_MS));

        let [mut restoring, mut restored, mut recovered] = [second; 3].map(image);
        restoring.tiers.bucket.ownership = Ownership::Restoring;
        restored.tiers.bucket.inherited_checkpoint = 1;
        Arc::make_mut(&mut recovered.recoveries).all.push(Default::default());
        assert!([restoring, restored, recovered].iter().all(|wanted| !gives_way(wanted, first, 3_000)));
    }
}
