//! Remembers where letters and the copies of a redrive have landed, for as long as their target may lose them. Pure.
//!
//! Until a receipt is dropped, a checkpoint gets a start below its record (`group/offsets/export.rs`).
//!
//! A copy that is repeated for a lost record is not checked against the topic's schemas.

use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_metadata::share_state::{folded, from_steps, key_of, partition_of, to_steps, unfolded};
use highwater_proto::metadata::{Receipts, ShareExtras};

/// Each write of the state repeats the receipts. A scattered one takes a byte or two, and a run of neighbours about
/// ten in all. The newest are kept.
const RECEIPTS_MAX: usize = 4_000;

/// The positions just behind a dead record and its letter, or behind a letter and its copy or revived record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Receipt {
    pub source: Position,
    pub target: Position,
    pub delivery_count: i16,
}

/// Notes the `records` of `source`, with their delivery counts, that have `landed` as one batch.
pub(crate) fn add(
    extras: &mut ShareExtras,
    image: &Image,
    source: TopicPartition,
    records: impl IntoIterator<Item = (Offset, i16)>,
    landed: Option<Position>,
) {
    let Some(landed) = landed else { return };
    let new = records.into_iter().zip(1i64..).filter_map(|((offset, delivery_count), number)| {
        let target = Position { offset: landed.offset + number, ..landed };
        Some(Receipt { source: image.position(source, offset + 1)?, target, delivery_count })
    });
    extend(extras, image, new);
}

pub(crate) fn extend(extras: &mut ShareExtras, image: &Image, new: impl IntoIterator<Item = Receipt>) {
    if image.allows(Feature::JobPositions) {
        let mut all = decode(&extras.receipts);
        all.extend(new);
        extras.receipts = encode(&all[all.len().saturating_sub(RECEIPTS_MAX)..]);
    }
}

/// Drops the receipts of the revived records that end at `ends`. A repeated letter would run their jobs once more.
pub(crate) fn forget(extras: &mut ShareExtras, source: TopicPartition, mut ends: Vec<Offset>) {
    ends.sort_unstable();
    let mut all = decode(&extras.receipts);
    all.retain(|it| it.source.partition != source || ends.binary_search(&it.source.offset).is_err());
    extras.receipts = encode(&all);
}

pub(crate) fn decode(stored: &[Receipts]) -> Vec<Receipt> {
    let position = |partition, epoch, end| Position { partition, epoch: LeaderEpoch(epoch), offset: Offset(end) };
    let mut all = Vec::new();
    for one in stored {
        let Some((source, target)) = partition_of(&one.source).zip(partition_of(&one.target)) else { continue };
        let (source_ends, target_ends) = (unfolded(&one.source_ends), unfolded(&one.target_ends));
        let ends = from_steps(&source_ends).zip(from_steps(&target_ends));
        all.extend(ends.zip(unfolded(&one.delivery_counts)).map(|((source_end, target_end), count)| Receipt {
            source: position(source, one.source_epoch, source_end),
            target: position(target, one.target_epoch, target_end),
            delivery_count: i16::try_from(count).unwrap_or(i16::MAX),
        }));
    }
    all
}

pub(crate) fn encode(all: &[Receipt]) -> Vec<Receipts> {
    let logs = |it: &Receipt| [it.source, it.target].map(|position| (position.partition, position.epoch));
    let stored = all.chunk_by(|one, next| logs(one) == logs(next)).map(|alike| Receipts {
        source: Some(key_of(alike[0].source.partition)),
        source_epoch: alike[0].source.epoch.0,
        target: Some(key_of(alike[0].target.partition)),
        target_epoch: alike[0].target.epoch.0,
        source_ends: folded(&to_steps(alike.iter().map(|it| it.source.offset.0))),
        target_ends: folded(&to_steps(alike.iter().map(|it| it.target.offset.0))),
        delivery_counts: folded(&Vec::from_iter(alike.iter().map(|it| i32::from(it.delivery_count)))),
    });
    stored.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::TopicId;
    use proptest::prelude::*;
    use prost::Message;

    fn receipt((source, target, delivery_count): (i64, i64, i16)) -> Receipt {
        let partition = TopicPartition::new(TopicId::default(), 0);
        let at = |end| Position { partition, epoch: LeaderEpoch(0), offset: Offset(end) };
        Receipt { source: at(source), target: at(target), delivery_count }
    }

    #[test]
    fn a_flood_of_letters_takes_few_bytes() {
        let all = Vec::from_iter((0..4_000).map(|number| receipt((900 + number, 7 + number, 5))));
        assert!(encode(&all)[0].encoded_len() < 100);
        assert_eq!(decode(&encode(&all)), all);
    }

    proptest! {
        #[test]
        fn receipts_survive_their_encoding(all in prop::collection::vec((0..3i64, 0..3i64, 0..2i16), 0..60)) {
            let all = Vec::from_iter(all.into_iter().map(receipt));
            prop_assert_eq!(decode(&encode(&all)), all);
        }
    }
}
