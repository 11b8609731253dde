//! The workloads. Each is one function that prepares its topics, runs its clients through the faults, and checks what
//! they saw. Each has its own topics, so any of them can run side by side.

mod health;
pub mod link;
mod list;
pub mod plain;

pub use self::list::{names, of};
