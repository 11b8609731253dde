//! Decides which user a client is, from its SASL messages.
//!
//! ```text
//! a message ─→ exchange ─┬→ PLAIN, scram ─→ keys of a user, of a decoy, or of a delegation token (tokens)
//!                        └→ bearer ─→ issuer: its claims ─→ its keys (jwks, key_set)
//! ```
//!
//! `logins` holds a node's settings, and `rules` those that can change.
//! `upkeep` creates the first users and removes expired tokens. `client` has the
//! credentials of the command line and of links, and gets OAuth tokens from `token_endpoint`. `kafka/login` carries the
//! messages in Kafka's requests.

pub mod bearer;
pub mod client;
pub mod counts;
mod decoy;
pub mod error;
pub mod exchange;
pub mod issuer;
mod jwks;
mod key_set;
pub mod keys;
pub mod logins;
pub mod mechanism;
pub mod rules;
pub mod scram;
pub mod token_endpoint;
pub mod tokens;
pub mod upkeep;
pub mod users_file;
pub(crate) mod workers;
