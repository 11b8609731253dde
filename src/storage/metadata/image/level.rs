//! The feature level of an image.

use super::configs::CLIENT_METRICS_FEATURE;
use super::root::Image;
use crate::group_change::GroupFeature;
use crate::group_partition::TRANSACTIONS_TOPIC;
use crate::levels::{Feature, LEVEL_FEATURE, Level, NeedsLevel};

impl Image {
    /// Returns the level in force. Until a controller of this release has stored one, the oldest broker decides. Fenced
    /// brokers count too, because they may come back and lead.
    ///
    /// A release that knows no levels may have used its features since, so the data can raise the level.
    pub fn level(&self) -> Level {
        let oldest_broker = || {
            let levels = self.brokers.values().map(|broker| broker.registration.level());
            levels.fold(Level::UNANNOUNCED_MAX, Level::min)
        };
        let level = self.stored_level().unwrap_or_else(oldest_broker);
        if level >= Level::UNANNOUNCED_MAX { level } else { level.max(self.level_of_data()) }
    }

    pub fn stored_level(&self) -> Option<Level> {
        self.features.get(LEVEL_FEATURE).copied().map(Level)
    }

    pub fn allows(&self, feature: Feature) -> bool {
        self.level().has(feature)
    }

    pub fn require(&self, feature: Feature) -> Result<(), NeedsLevel> {
        self.level().require(feature)
    }

    fn level_of_data(&self) -> Level {
        let is_marked = |name: &str| self.features.contains_key(name);
        let used = [
            (Feature::Transactions, self.topic_ids.contains_key(TRANSACTIONS_TOPIC)),
            (Feature::Access, !self.access.is_unused()),
            (Feature::Links, !self.mirrors.is_unused()),
            (Feature::Tiering, !self.tiers.is_unused()),
            (Feature::ShareGroups, is_marked(GroupFeature::Share.name())),
            (Feature::StreamsGroups, is_marked(GroupFeature::Streams.name())),
            (
                Feature::ClientMetrics,
                is_marked(CLIENT_METRICS_FEATURE) || self.configs.subscriptions().next().is_some(),
            ),
        ];
        used.iter().filter(|(_, is_used)| *is_used).map(|(feature, _)| feature.level()).fold(Level::OLDEST, Level::max)
    }
}
