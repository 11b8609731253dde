//! Configs of topics, brokers, brokers' loggers and groups.
//!
//! ```text
//! DescribeConfigs ─→ describe ─→ metadata/config_view.rs: values and sources ─→ row
//! IncrementalAlterConfigs ─→ alter ─→ metadata/config_edit.rs ─→ the controller; or broker_loggers for this broker's log
//! AlterConfigs ─→ replace ─→ alter
//! ```

pub(crate) mod alter;
mod broker_loggers;
pub(crate) mod describe;
pub(crate) mod describe_frame;
pub(crate) mod list;
pub(crate) mod replace;
pub(crate) mod resource;
mod row;
