//! Produce, and InitProducerId for its idempotent producers. [`handler::produce`] calls the steps in turn:
//!
//! | step | file | waits for |
//! |---|---|---|
//! | authorize | `authorize/produce` | |
//! | resolve | `opening`, `resolve` | with acks=0, a partition that is about to open here |
//! | pace | `pace` | replicas that are far behind |
//! | check | `check`, `growth` | a blocking job, if there is much to decompress |
//! | check against schemas | `schemas` | a blocking job; the newest metadata, if a schema is unknown |
//! | verify | `verification` | the coordinator, for the first batches of a transaction |
//! | authorize again, if it has waited | `authorize/produce` | |
//! | append | `append` | |
//! | wait | `results` | the in-sync replicas |
//! | respond | `response` | |
//!
//! `entry` holds a partition between the steps. `failure` and `refusal_codes` give each failure its error code.

mod append;
mod check;
mod decoding;
mod entry;
mod failure;
mod growth;
pub(crate) mod handler;
pub(crate) mod init_producer_id;
pub(crate) mod legacy;
mod opening;
mod pace;
mod refusal_codes;
mod resolve;
mod response;
mod results;
mod schemas;
mod verification;
