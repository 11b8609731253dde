//! Connections with or without TLS. `security/tls` decides which certificates a node shows and trusts.
//!
//! ```text
//! pem: files ─→ crypto: keys ─────────────────┬→ verifier: rustls configs ─┬→ acceptor (pending) ─┬→ stream, grpc
//!            └→ trust (forms, revocations) ───┘                            └→ connector ──────────┘
//! ```

pub mod acceptor;
pub mod connections;
pub mod connector;
pub mod crypto;
pub mod error;
mod forms;
pub mod grpc;
pub mod key_store;
pub mod pem;
pub mod pending;
mod read_ahead;
pub mod revocations;
pub mod stream;
pub mod thread;
pub mod trust;
pub mod verifier;
