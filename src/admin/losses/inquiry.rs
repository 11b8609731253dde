//! The parts that all checks of one search share.

use highwater_admin_context::parts::AdminParts;
use highwater_ids::Offset;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::losses::LossyChange;
use highwater_platform::clock;
use highwater_proto::admin::{Loss, LossKind};
use highwater_text::amounts::thousands;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

pub(super) struct Inquiry {
    pub parts: Arc<AdminParts>,
    pub image: Arc<Image>,
    pub deadline: Instant,
}

/// The records that a deletion or a purge removes.
#[derive(Clone, Copy)]
pub(super) struct Removal<'a> {
    pub topic: &'a Topic,
    /// `None` if the topic itself is deleted.
    pub purged: Option<&'a BTreeMap<i32, Option<Offset>>>,
}

impl Inquiry {
    /// Returns `None` if the call does not end in time.
    pub(super) async fn ask<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        let left = self.deadline.saturating_duration_since(clock::now());
        if left.is_zero() { None } else { tokio::time::timeout(left, call).await.ok() }
    }

    pub(super) fn removal<'a>(&'a self, change: &'a LossyChange) -> Option<Removal<'a>> {
        match change {
            LossyChange::Delete(id) => Some(Removal { topic: self.image.topic(*id)?, purged: None }),
            LossyChange::Purge(id, purged) => Some(Removal { topic: self.image.topic(*id)?, purged: Some(purged) }),
            LossyChange::Configs(_) => None,
        }
    }
}

impl Removal<'_> {
    /// Returns the offset below which a partition loses its records; `None` if it loses none.
    pub(super) fn below(self, partition: i32) -> Option<i64> {
        let offset = self.purged.map_or(Some(None), |purged| purged.get(&partition).copied())?;
        Some(offset.map_or(i64::MAX, |offset| offset.0))
    }
}

/// Returns `None` if the loss is known to concern no record.
pub(super) fn loss(kind: LossKind, records: Option<u64>, description: String) -> Option<Loss> {
    (records != Some(0)).then_some(Loss { kind: kind.into(), records, description })
}

pub(super) fn as_many_as(records: Option<u64>) -> String {
    records.map_or_else(|| "an unknown number of".into(), |count| format!("as many as {}", thousands(count)))
}
