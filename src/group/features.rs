//! Enables a type of group in the cluster before the first such group is stored.
//!
//! A node of an older release could not apply that group's writes. The check has an intent of its own, because the
//! committer sends the writes of all groups together, and a refusal would fail them all.

use super::error::GroupError;
use super::runtime::GroupRuntime;
use highwater_metadata::group_change::GroupFeature;
use highwater_metadata::intent::{Intent, SubmitError};
use highwater_platform::log_limit::LogLimit;
use std::sync::LazyLock;

static REFUSALS: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);

impl GroupRuntime {
    /// Fails until every node runs release 0.4. While a broker is older, the error is [`GroupError::NotEnabled`], which
    /// ends a client.
    pub(crate) async fn enable(&self, feature: GroupFeature) -> Result<(), GroupError> {
        if self.image().features.contains_key(feature.name()) {
            return Ok(());
        }
        match self.controller.submit(Intent::EnableGroups(feature), self.settings.assignment_timeout).await {
            Ok(_) => Ok(()),
            Err(SubmitError::Refused(why)) => {
                // Java's client shows a text of its own in the place of this reason.
                if REFUSALS.admit().is_some() {
                    logging::warn!("refused a client of {}: {why}", feature.words());
                }
                // The brokers announce the feature already, so the client waits for a controller that is down or older.
                // Java's client backs off after `Loading`, but repeats at once after `NotAvailable`.
                Err(if self.image().serves_share_groups() { GroupError::Loading } else { GroupError::NotEnabled(why) })
            }
            Err(_) => Err(GroupError::NotAvailable),
        }
    }
}
