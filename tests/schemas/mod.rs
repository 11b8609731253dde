//! The schema registry on real processes.

mod access;
mod api;
mod clients;
mod commands;
mod moving;
pub mod shell;
mod surviving;
