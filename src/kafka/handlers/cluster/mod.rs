//! Requests about the cluster and its nodes: APIs and features, brokers, voters, log folders.

pub mod alter_log_dirs;
pub mod api_versions;
pub mod brokers;
pub mod features;
pub mod log_dirs;
pub mod quorum;
pub mod update_features;
