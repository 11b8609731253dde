//! The driver's task for receipts. It repeats the letters and copies that their target has lost, and forgets safe ones.

use super::{Driver, TICK, UntilClosed};
use crate::partition::{PartitionState, SharePartition};
use crate::receipts::{self, Receipt};
use highwater_metadata::history::Continuity;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_transfer::series::Series;
use highwater_transfer::settling::{is_purged, settling_time};
use tokio::time::sleep;

impl Driver {
    pub(super) async fn repeat_lost_output(&self, share: &SharePartition) -> UntilClosed {
        let (mut series, mut last_step) = (Series::default(), None);
        // A receipt, and the time from which it and all before it are old enough to be forgotten.
        let mut aging = None;
        loop {
            sleep(TICK).await;
            let (image, now) = (self.quorum.image(), clock::now());
            let aged = aging.take_if(|(_, at)| *at <= now).map(|(receipt, _)| receipt);
            let (newest, lost_copies) = share.update(|state| review(share, state, &image, aged));
            aging = aging.or(newest.map(|it| (it, now + settling_time(&image, &self.node, it.target.partition))));
            for lost in lost_copies {
                let step = series.next(last_step.as_ref(), share.source.id, []);
                if let Err(error) = self.redriver.copy_again(share, &lost, last_step.insert(step)).await {
                    self.warn(share, "repeat the lost copies of a redrive", error);
                    break;
                }
                share.update(|state| {
                    let mut all = receipts::decode(&state.machine.extras().receipts);
                    all.retain(|receipt| *receipt != lost);
                    state.machine.change_extras().receipts = receipts::encode(&all);
                });
            }
        }
    }
}

/// Lets the records of lost letters wait for new ones. Returns the newest receipt, and those of lost copies.
fn review(
    share: &SharePartition,
    state: &mut PartitionState,
    image: &Image,
    aged: Option<Receipt>,
) -> (Option<Receipt>, Vec<Receipt>) {
    let all = receipts::decode(&state.machine.extras().receipts);
    let last_aged = all.iter().position(|receipt| Some(*receipt) == aged);
    let (mut kept, mut lost_copies) = (Vec::new(), Vec::new());
    for (place, &receipt) in all.iter().enumerate() {
        let Receipt { source, target, delivery_count } = receipt;
        match (image.continuity(source), image.continuity(target)) {
            (Continuity::PartsAt(_) | Continuity::OtherTopic, _) | (_, Continuity::OtherTopic) => {}
            _ if is_purged(image, target) => {}
            (_, Continuity::Same)
                if Some(place) <= last_aged && image.is_in_all_copies(target.partition, target.offset) => {}
            (Continuity::Same, Continuity::PartsAt(_)) if source.partition == share.source.id => {
                state.machine.owe_letter(source.offset + -1, delivery_count, &state.rules);
                share.has_dead_records.notify_one();
            }
            (Continuity::Same, Continuity::PartsAt(_)) => {
                lost_copies.push(receipt);
                kept.push(receipt);
            }
            _ => kept.push(receipt),
        }
    }
    if kept.len() < all.len() {
        state.machine.change_extras().receipts = receipts::encode(&kept);
    }
    (kept.last().copied(), lost_copies)
}
