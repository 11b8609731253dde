//! Tests the coordinator's answers, and when they come.

mod deletion;
mod group_types;
mod members;
mod memory;
mod offsets;
mod restore;
mod share_states;
mod stage;
mod transactions;
mod writes;
