//! Requests about the cluster and its nodes: APIs and features, brokers, voters, log folders.

pub(crate) mod alter_log_dirs;
pub(crate) mod api_versions;
pub(crate) mod brokers;
pub(crate) mod features;
pub(crate) mod log_dirs;
pub(crate) mod quorum;
pub(crate) mod update_features;
