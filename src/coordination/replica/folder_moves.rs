//! The task that moves replicas between this node's log folders. The moves take turns on one thread, and share the rate
//! `replica.alter.log.dirs.io.max.bytes.per.second`.
//!
//! If the target directory fails or fills, the replica stays where it was, and the node logs why.

use super::partition::Partition;
use super::registry::PartitionRegistry;
use super::throttle::TokenBucket;
use highwater_config::storage::LOG_DIR_MOVE_RATE;
use highwater_ids::*;
use highwater_log::disk::folder_set::copy::LogCopy;
use highwater_log::error::MoveError;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::{clock, threads};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The pause while no move gets on.
const IDLE_PAUSE: Duration = Duration::from_millis(250);
/// The longest turn of one move. Its progress shows after each turn.
const TURN_MAX: Duration = Duration::from_secs(1);
/// The longest sleep of a throttled move, so that it soon sees a new rate, a cancellation or the node's stop.
const SLEEP_MAX: Duration = Duration::from_millis(50);

pub(super) async fn run(registry: Arc<PartitionRegistry>) {
    if registry.folders.members().len() == 1 {
        return;
    }
    let running = Arc::new(());
    let (bucket, task) = (TokenBucket::new(clock::now()), Arc::downgrade(&running));
    let mut mover = Mover { registry, copies: BTreeMap::new(), bucket, task };
    loop {
        let Ok((bytes, back)) = threads::spawn_blocking(move || (mover.take_turns(), mover)).await else { return };
        mover = back;
        if bytes == 0 {
            tokio::time::sleep(IDLE_PAUSE).await;
        }
    }
}

struct Mover {
    registry: Arc<PartitionRegistry>,
    /// The moves under way. Bound: the partitions hosted here.
    copies: BTreeMap<TopicPartition, (Arc<Partition>, LogCopy)>,
    bucket: TokenBucket,
    /// Dead once the node stops.
    task: Weak<()>,
}

impl Mover {
    /// Gives each move one turn. Returns the bytes copied.
    fn take_turns(&mut self) -> u64 {
        self.begin_requested();
        let registry = self.registry.clone();
        let mut copied = 0;
        for (id, (partition, mut copy)) in std::mem::take(&mut self.copies) {
            if self.is_stopped() {
                break;
            }
            let (target, end) = (copy.target, clock::now() + TURN_MAX);
            let is_wanted = || registry.folders.is_moving_to(id, target);
            let mut pace = |bytes| {
                copied += bytes;
                self.pay(bytes, is_wanted) && clock::now() < end
            };
            let outcome = match is_wanted() {
                true => partition.advance_move(&registry.folders, &mut copy, &mut pace),
                false => Err(MoveError::Cancelled),
            };
            match outcome {
                Ok(false) => drop(self.copies.insert(id, (partition, copy))),
                Ok(true) => {
                    let folder = registry.folders.members()[target].path.display();
                    logging::info!(?partition, %folder, "the replica has moved to this log folder");
                    registry.node.note_high_watermark();
                }
                // The copy stays, so that the next start knows of the move.
                Err(_) if self.is_stopped() => {}
                Err(error) => {
                    self.give_up(&partition, target, &error);
                    copy.discard();
                }
            }
        }
        copied
    }

    fn begin_requested(&mut self) {
        let folders = &self.registry.folders;
        for (id, wish) in folders.moves() {
            if self.copies.contains_key(&id) || self.is_stopped() {
                continue;
            }
            match self.registry.get(id) {
                Some(partition) => match folders.begin_copy(id, &partition.topic, wish.target) {
                    Ok(copy) => drop(self.copies.insert(id, (partition, copy))),
                    Err(error) => self.give_up(&partition, wish.target, &error),
                },
                None if self.registry.quorum.image().partition(id).is_none() || folders.is_replica_offline(id) => {
                    folders.end_move(id, wish.target);
                }
                None => {}
            }
        }
    }

    fn give_up(&self, partition: &Partition, target: usize, error: &MoveError) {
        self.registry.folders.end_move(partition.id, target);
        match error {
            MoveError::Cancelled => logging::info!(?partition, "the move to another log folder was cancelled"),
            _ => logging::error!(
                ?partition, %error,
                "the replica stays in its log folder, because its move failed; check both disks, and ask again"
            ),
        }
    }

    /// Sleeps until the rate allows the bytes that were just copied. Returns false if the move must not go on.
    fn pay(&mut self, bytes: u64, is_wanted: impl Fn() -> bool) -> bool {
        self.bucket.take(usize::try_from(bytes).unwrap_or(usize::MAX));
        while !self.is_stopped() && is_wanted() {
            let (node, config) = (&self.registry.node, &self.registry.config);
            let rate = ConfigLayers::new(&node.image.load().configs, &config.kafka, node.broker).get(LOG_DIR_MOVE_RATE);
            let Some(until) = self.bucket.wait(rate, clock::now()) else { return true };
            threads::sleep(until.saturating_duration_since(clock::now()).min(SLEEP_MAX));
        }
        false
    }

    fn is_stopped(&self) -> bool {
        self.task.strong_count() == 0
    }
}
