//! Signs a person on at the issuer, by OpenID Connect.
//!
//! ```text
//! the console ─→ sign_on ─┬→ code_flow ─→ provider: the issuer's endpoints ─→ the issuer
//! `highwater login` ──────┴→ device_flow ──┘
//! other commands ─→ renewal ─→ login_file
//! ```
//!
//! `loopback` receives a command's callback. `settings` tells whether a node's configs allow a sign-on.
//! `sasl/issuer.rs` checks the tokens.
//!
//! The crate `oauth2` builds the requests. `openidconnect` would bring a second checker of tokens, with its own
//! cryptography.

pub mod code_flow;
pub mod device_flow;
pub mod error;
pub mod login_file;
pub mod loopback;
pub mod provider;
pub mod renewal;
pub mod settings;
pub mod sign_on;
