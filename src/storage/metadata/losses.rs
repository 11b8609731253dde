//! The changes that can lose records, in one form for all ports. `admin/losses/` finds their losses.

use super::command::ConfigChange;
use futures::future::BoxFuture;
use highwater_ids::{Offset, TopicId};
use highwater_proto::admin::{Loss, LossKind};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest time for which a change waits for its losses. Deleting is the way out of a full disk, so it must work
/// while leaders and coordinators do not.
pub const LOSSES_WAIT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub enum LossyChange {
    Delete(TopicId),
    /// Deletes the records below an offset in each of these partitions. `None` deletes all.
    Purge(TopicId, BTreeMap<i32, Option<Offset>>),
    Configs(ConfigChange),
}

pub trait LossFinder: Send + Sync + 'static {
    /// Returns the losses of each change. A check that takes longer than `wait` gives a loss of the kind `Unchecked`.
    fn find<'a>(&'a self, changes: &'a [LossyChange], wait: Duration) -> BoxFuture<'a, Vec<Vec<Loss>>>;
}

/// Logs the losses of a change that was made, or may have been.
pub fn log(losses: &[Loss]) {
    for loss in losses {
        match loss.kind() {
            LossKind::Records => logging::info!("a client has sent a change: {}", loss.description),
            _ => logging::warn!("a client has sent a change: {}", loss.description),
        }
    }
}
