//! Decides which calls reach the admin services.
//!
//! ```text
//! a connection ─────────→ service ─┬→ callers: the role of a token or certificate ←─ tokens (file)
//! the console ─→ visitor ────↗     ├→ methods: the role that the call needs, and its object
//!                                  ├→ audit log
//!                                  └→ router
//! ```

mod body;
mod callers;
mod console_call;
pub(super) mod methods;
pub mod protection;
pub(super) mod service;
pub mod visitor;
