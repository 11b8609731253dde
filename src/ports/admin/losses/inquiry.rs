//! The parts that all checks of one search share.

use crate::context::parts::AdminParts;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::losses::Removal;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_metadata::losses::LossyChange;
use highwater_platform::clock;
use highwater_proto::admin::Loss;
use std::sync::Arc;
use std::time::Instant;

pub(super) struct Inquiry {
    pub parts: Arc<AdminParts>,
    pub image: Arc<Image>,
    pub deadline: Instant,
    /// The changes are the purges of a Kafka client, which may repeat them many times a second.
    pub may_be_routine: bool,
    /// The ACLs of the caller who gets the losses.
    pub acls: CallerAcls,
}

/// Keeps only the kind of a loss that concerns a hidden topic or group. The caller is still warned.
pub(super) fn concealed(loss: Loss) -> Loss {
    Loss { records: None, description: "this may also harm topics or groups that you may not describe".into(), ..loss }
}

impl Inquiry {
    /// Returns `None` if the call does not end in time.
    pub(super) async fn ask<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        let left = self.deadline.saturating_duration_since(clock::now());
        if left.is_zero() { None } else { tokio::time::timeout(left, call).await.ok() }
    }

    /// A caller may be allowed to change a topic or a group, but not to describe it.
    pub(super) fn sees_object(&self, change: &LossyChange) -> bool {
        match change {
            LossyChange::Configs(change) => match &change.resource {
                ConfigResource::Topic(name) => self.acls.sees_topic(name),
                ConfigResource::Group(name) => self.acls.sees_group(name),
                _ => true,
            },
            _ => self.removal(change).is_none_or(|removal| self.acls.sees_topic(removal.topic)),
        }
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
