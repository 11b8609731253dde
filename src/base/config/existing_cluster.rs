//! The key `existing_cluster`, by which a deployment says that its cluster has formed.

use super::definition::ConfigError;
use highwater_ids::ClusterId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExistingCluster {
    /// The cluster of the listed controllers, whatever its id is.
    Any,
    Named(ClusterId),
}

impl ExistingCluster {
    pub(super) fn parse(text: &str) -> Result<Option<ExistingCluster>, ConfigError> {
        match (text, text.parse()) {
            ("", _) => Ok(None),
            ("any", _) => Ok(Some(ExistingCluster::Any)),
            (_, Ok(id)) => Ok(Some(ExistingCluster::Named(ClusterId(id)))),
            (_, Err(_)) => Err(ConfigError(format!(
                "existing_cluster is '{text}': give the cluster's id as `highwater cluster status` shows it, or 'any'"
            ))),
        }
    }
}
