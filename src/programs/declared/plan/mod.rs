//! Compares a declaration with a cluster, and returns the steps between them. Pure.
//!
//! ```text
//! whole ─→ topics, values, access, subjects ─→ planner: the steps so far, and the members of the set
//! ```
//!
//! Only the cluster can compare passwords and schemas. The plan has a step for each, and the cluster's verdict drops
//! the needless ones.

mod access;
pub(crate) mod planner;
mod subjects;
#[cfg(test)]
mod tests;
mod topics;
mod values;
pub(crate) mod whole;
