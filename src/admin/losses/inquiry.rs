//! The parts that all checks of one search share.

use highwater_admin_api::losses::Removal;
use highwater_admin_context::parts::AdminParts;
use highwater_metadata::image::Image;
use highwater_metadata::losses::LossyChange;
use highwater_platform::clock;
use std::sync::Arc;
use std::time::Instant;

pub(super) struct Inquiry {
    pub parts: Arc<AdminParts>,
    pub image: Arc<Image>,
    pub deadline: Instant,
    /// The changes are the purges of a Kafka client, which may repeat them many times a second.
    pub may_be_routine: bool,
}

impl Inquiry {
    /// Returns `None` if the call does not end in time.
    pub(super) async fn ask<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        let left = self.deadline.saturating_duration_since(clock::now());
        if left.is_zero() { None } else { tokio::time::timeout(left, call).await.ok() }
    }

    pub(super) fn removal<'a>(&'a self, change: &'a LossyChange) -> Option<Removal<'a>> {
        match change {
            LossyChange::Delete(id) => Some(Removal { topic: &self.image.topic(*id)?.name, purged: None }),
            LossyChange::Purge(id, purged) => {
                Some(Removal { topic: &self.image.topic(*id)?.name, purged: Some(purged) })
            }
            LossyChange::Configs(_) => None,
        }
    }
}
