//! The schema listener: the REST API that Confluent's clients speak.
//!
//! ```text
//! server: a connection ─→ login: its principal ─→ route: the path ─→ call ─┬→ subjects ─┐
//!                                                                          ├→ schemas ──┼→ registry
//!         response ←─ audit ←──────────────────────────────────────────────┴→ settings ─┘
//! ```

mod audit;
mod call;
mod login;
mod refusals;
mod response;
mod route;
mod schemas;
pub mod server;
mod settings;
mod subjects;
