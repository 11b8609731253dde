//! Decides which calls reach the admin services.
//!
//! ```text
//! a connection ─────────→ service ─┬→ callers: who calls ←─ tokens (file), certificates, logins (password, issuer, session)
//! the console ─→ visitor ────↗     ├→ methods: the role that the call needs, and its object
//!                                  ├→ twins: the ACLs that the call needs from a login ─→ check
//!                                  ├→ audit log
//!                                  └→ router
//! ```

mod body;
pub mod caller;
mod callers;
mod check;
mod console_call;
mod field_count;
pub(super) mod logins;
pub(super) mod methods;
pub mod protection;
pub(super) mod service;
pub mod sign_in;
mod twins;
pub mod visitor;
