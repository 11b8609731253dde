//! Tests the ways for people to read and write records: the service `Records`, and `consume` and `produce`.

pub mod client;
mod commands;
mod service;
mod writers;
