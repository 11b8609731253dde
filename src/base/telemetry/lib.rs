//! Information about this node for its operators: its health with the reason, its metrics, and the levels of its log.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod former_names;
pub mod health;
pub mod histogram;
pub mod limits;
pub mod log_levels;
pub mod metrics;
pub mod metrics_page;
pub mod recent_log;
pub mod refusals;
pub mod timings;
pub mod top_list;
pub mod traffic;
