//! The feature level of an image.

use super::root::Image;
use crate::levels::{Feature, LEVEL_FEATURE, Level, NeedsLevel};

impl Image {
    /// Returns the level in force. No node serves before a controller has stored one.
    pub fn level(&self) -> Level {
        self.stored_level().unwrap_or(Level::OLDEST)
    }

    /// Returns `None` for a new cluster and for the data of a skipped release, until a controller has stored a level at
    /// which this release runs.
    pub fn stored_level(&self) -> Option<Level> {
        self.features.get(LEVEL_FEATURE).copied().map(Level).filter(|level| *level >= Level::OLDEST)
    }

    /// Tells whether no broker has ever served.
    pub fn is_new_cluster(&self) -> bool {
        self.brokers.is_empty() && self.topics.is_empty()
    }

    pub fn allows(&self, feature: Feature) -> bool {
        self.level().has(feature)
    }

    pub fn require(&self, feature: Feature) -> Result<(), NeedsLevel> {
        self.level().require(feature)
    }
}
