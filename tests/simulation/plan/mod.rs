//! The plan of a run: the cluster's shape, the workloads and the faults. A seed makes one, and a TOML file keeps one.

mod draw;
pub mod fault;
mod generate;
pub mod shape;

pub use self::generate::{Choices, Plan};
