//! The steps of `mirror reverse` that give up records of this cluster.
//!
//! ```text
//! measure: names the losses ─→ the topics become read-only ─→ finish: measures again ─→ moves groups back ─→ cuts
//! ```
//!
//! A tail can grow until its topic is read-only. So the cut is a second step, and covers only what was named.

mod cut;
pub(super) mod groups;
pub(super) mod losses;
mod measure;
mod revocations;
mod transactions;
