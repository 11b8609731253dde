//! Refuses groups that the cluster's feature level lacks, and marks the first use of a type of group.
//!
//! The check comes before a member joins, because the committer sends the writes of all groups together, and a refusal
//! would fail them all.

use super::error::GroupError;
use super::runtime::GroupRuntime;
use highwater_metadata::group_change::GroupFeature;
use highwater_metadata::intent::Intent;
use highwater_metadata::levels::Feature;
use highwater_platform::log_limit::LogLimit;
use std::sync::LazyLock;

static REFUSALS: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);

impl GroupRuntime {
    /// Fails with an error that ends a client, unless the cluster's level has the feature.
    pub(crate) fn require(&self, feature: Feature) -> Result<(), GroupError> {
        self.image().require(feature).map_err(|refusal| {
            // Java's client shows a text of its own in the place of this reason.
            if REFUSALS.admit().is_some() {
                logging::warn!("refused a client: {refusal}");
            }
            GroupError::NotEnabled(refusal.to_string())
        })
    }

    /// Stores the mark by which release 0.4 knows that the cluster has such groups.
    pub(crate) async fn enable(&self, groups: GroupFeature) -> Result<(), GroupError> {
        self.require(groups.feature())?;
        if self.image().features.contains_key(groups.name()) {
            return Ok(());
        }
        let marked = self.controller.submit(Intent::EnableGroups(groups), self.settings.assignment_timeout).await;
        // Java's client backs off after `Loading`, but repeats at once after `NotAvailable`.
        marked.map(drop).map_err(|_| GroupError::Loading)
    }
}
