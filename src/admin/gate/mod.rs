//! Decides which calls reach the admin services.
//!
//! ```text
//! connections (bounds) ─→ service ─┬→ callers: the role of a token or certificate ←─ tokens (file)
//!                                  ├→ methods: the role that the call needs, and its object
//!                                  ├→ audit log
//!                                  └→ router
//! ```

mod body;
mod callers;
pub(super) mod connections;
pub(super) mod methods;
pub mod protection;
pub mod refused_items;
pub mod role;
pub(super) mod service;
pub mod tokens;
