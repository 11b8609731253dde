//! Configs of topics, brokers, brokers' loggers and groups.
//!
//! ```text
//! DescribeConfigs ─→ describe ─→ metadata/config_view.rs: values and sources ─→ row
//! IncrementalAlterConfigs ─→ alter ─→ metadata/config_edit.rs ─→ the controller; or broker_loggers for this broker's log
//! AlterConfigs ─→ replace ─→ alter
//! ```

pub mod alter;
pub mod broker_loggers;
pub mod describe;
pub mod list;
pub mod replace;
pub mod resource;
mod row;
