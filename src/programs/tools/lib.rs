//! The commands that are small programs of their own. They import neither each other nor the broker.
//!
//! | module | program |
//! |---|---|
//! | `bench` | measures the throughput and latency of a cluster |
//! | `dev` | runs a cluster on this machine |
//! | `kafka_tools` | stands in for Kafka's scripts |
//! | `kubernetes` | the Helm chart's guard and sidecar |
//! | `top` | shows a cluster in a terminal |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod bench;
pub mod dev;
pub mod kafka_tools;
pub mod kubernetes;
pub mod top;
