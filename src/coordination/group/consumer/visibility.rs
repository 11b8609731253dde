//! Limits a member's pattern to the topics that the member may describe (KAFKA-19147).
//!
//! Each heartbeat brings its sender's permissions, so a changed ACL takes effect with the next heartbeat. Permissions
//! are not stored. A member moves towards its target only at its own heartbeat, so it never gets a topic unchecked.

use highwater_ids::TopicId;
use highwater_metadata::access::acl::Operation;
use highwater_metadata::image::Image;
use highwater_security::acl::permissions::{Permissions, PermissionsKey};
use highwater_security::acl::resource::Resource;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The topics that a member's pattern may match.
#[derive(Clone, Debug, Default)]
pub(super) enum Visibility {
    #[default]
    All,
    Permitted(Arc<Permissions>),
    /// The member has not been heard since the coordinator moved. These are the topics that its group had then, so the
    /// move alone causes no rebalance.
    Restored(Arc<BTreeSet<TopicId>>),
}

/// Members of one group with equal keys see the same topics.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum VisibilityKey<'a> {
    All,
    Permitted(&'a PermissionsKey),
    Restored,
}

impl Visibility {
    pub(crate) fn key(&self) -> VisibilityKey<'_> {
        match self {
            Visibility::All => VisibilityKey::All,
            Visibility::Permitted(permissions) => VisibilityKey::Permitted(&permissions.key),
            Visibility::Restored(_) => VisibilityKey::Restored,
        }
    }

    pub(crate) fn includes(&self, image: &Image, topic: TopicId) -> bool {
        match self {
            Visibility::All => true,
            Visibility::Permitted(permissions) => {
                image.topic(topic).is_some_and(|topic| may_see(permissions, &topic.name))
            }
            Visibility::Restored(topics) => topics.contains(&topic),
        }
    }
}

pub(super) fn may_see(permissions: &Permissions, topic: &str) -> bool {
    permissions.allows(Operation::Describe, Resource::Topic(topic))
}
