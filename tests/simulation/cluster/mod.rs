//! A cluster of real nodes on simulated hosts, with a service manager that starts them again.

mod admin;
pub mod clocks;
mod members;
pub mod node;

pub use self::members::{Cluster, Risk};
