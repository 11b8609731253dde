//! The workloads. Each is one function that prepares its topics, runs its clients through the faults, and checks what
//! they saw. Each has its own topics, so any of them can run side by side.

mod acls;
mod balancer;
mod churn;
mod commands;
pub mod crossing;
mod delays;
mod expiry;
mod groups;
mod health;
mod hold;
mod jobs;
pub mod link;
mod list;
mod operator;
pub mod plain;
mod queue;
mod recovery;
mod schemas;
mod slow;
mod table;
mod tier;
mod topics;
mod transactions;
mod unclean;
mod upgrade;

pub use self::list::{names, of};
