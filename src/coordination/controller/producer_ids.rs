//! Allocates producer ids to brokers in blocks, so that only one new producer in a thousand costs a commit.
//!
//! A log may hold records of another cluster's producers, from a link or a restore. If two producers shared an id, a
//! new batch would look like a retry: acknowledged, but never stored. So each cluster counts from a base of its own.

use highwater_ids::{BrokerEpoch, BrokerId, ProducerId};
use highwater_metadata::command::Command;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{PRODUCER_ID_BASE_MAX, PRODUCER_ID_BASE_MIN};
use highwater_platform::random;

/// Ids in one block, as in Kafka. The unused rest of a block is lost when its broker restarts, and is never handed out
/// again.
const BLOCK: i64 = 1_000;

pub(crate) fn allocate(broker: BrokerId, epoch: BrokerEpoch) -> Command {
    Command::AllocateProducerIds { broker, epoch, count: BLOCK }
}

/// Whether the cluster's new ids differ from those of every other cluster.
pub(crate) fn has_own_base(image: &Image) -> bool {
    image.mirrors.producer_id_base != 0 || image.notes.derives_producer_ids
}

/// Returns the id that brokers hand out for one that the image has counted.
pub(crate) fn with_base(image: &Image, counted: ProducerId) -> ProducerId {
    if counted.0 >= PRODUCER_ID_BASE_MIN || !image.notes.derives_producer_ids {
        return counted;
    }
    let (high, low) = image.cluster_id.0.as_u64_pair();
    ProducerId(base_from(high ^ low) + counted.0)
}

/// Returns a base whose range holds none of the ids that the cluster has handed out lately.
pub fn distant_base(image: &Image) -> i64 {
    let next = with_base(image, ProducerId(image.next_producer_id)).0;
    let bases = std::iter::repeat_with(random_base);
    bases.into_iter().find(|base| base.abs_diff(next) > 2 * PRODUCER_ID_BASE_MIN.unsigned_abs()).unwrap_or_default()
}

pub fn random_base() -> i64 {
    base_from(random::between(0..u64::MAX))
}

fn base_from(chance: u64) -> i64 {
    PRODUCER_ID_BASE_MIN + (chance >> 1).cast_signed() % (PRODUCER_ID_BASE_MAX - PRODUCER_ID_BASE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::{ClusterId, RaftIndex};
    use highwater_proto::metadata::NotesChange;
    use highwater_proto::metadata::change::Kind;
    use uuid::Uuid;

    #[test]
    fn new_clusters_count_from_bases_of_their_own_and_older_ones_from_zero() {
        let first_id = |cluster: u128, is_new: bool| {
            let mut image = Image { cluster_id: ClusterId(Uuid::from_u128(cluster << 30)), ..Image::default() };
            image.apply(
                RaftIndex(1),
                &Kind::Notes(NotesChange { marks_new_cluster: is_new, ..Default::default() }).into(),
            );
            with_base(&image, ProducerId(0)).0
        };
        assert_eq!(first_id(1, false), 0);
        assert!(first_id(1, true) >= 1 << 40 && first_id(1, true) != first_id(2, true));
        assert!(base_from(u64::MAX) < 1 << 52);
    }
}
