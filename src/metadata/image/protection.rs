//! The rules of protected topics. They go by the image before a change, so no request can both lift the protection and
//! delete records.

use super::root::Image;
use crate::command::{ConfigChange, ConfigResource, MetadataError};
use crate::levels::Feature;
use highwater_config::key::{Key, Topic};
use highwater_config::topic::PROTECTED;
use highwater_config::topic_tiering::{DOWNLOAD, ENABLE};

impl Image {
    /// A recovery may store the config below its level, where older releases would apply a deletion all the same.
    pub fn is_protected(&self, topic: &str) -> bool {
        self.configs.is_on(topic, PROTECTED) && self.allows(Feature::Protection)
    }

    /// `consequence` completes the refusal, as in "it cannot be deleted".
    pub fn require_unprotected(&self, topic: &str, consequence: &str) -> Result<(), MetadataError> {
        if !self.is_protected(topic) {
            return Ok(());
        }
        Err(MetadataError::Protected(format!(
            "topic '{topic}' is protected, so {consequence}; first set {PROTECTED}=false in a change of its own"
        )))
    }

    pub fn ends_tiering(&self, change: &ConfigChange) -> bool {
        let is_tiered = matches!(&change.resource, ConfigResource::Topic(name) if self.configs.is_tiered(name));
        is_tiered && switched(change, ENABLE) == Some(false)
    }

    /// Refuses to end the tiering of a protected topic, and to begin the downloads that lead up to that.
    pub fn check_protected_tiering(&self, change: &ConfigChange) -> Result<(), MetadataError> {
        let ConfigResource::Topic(name) = &change.resource else { return Ok(()) };
        let begins_download = switched(change, DOWNLOAD) == Some(true) && !self.configs.is_on(name, DOWNLOAD);
        match self.ends_tiering(change) || begins_download {
            true => self.require_unprotected(name, "its tiering cannot end"),
            false => Ok(()),
        }
    }
}

fn switched(change: &ConfigChange, key: Key<bool, Topic>) -> Option<bool> {
    change.set.get(key.name()).map(|value| key.stored_or_default(|_| value.as_deref()))
}
