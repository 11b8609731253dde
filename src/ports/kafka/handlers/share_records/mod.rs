//! ShareFetch and ShareAcknowledge: the requests of a share group's members to the leaders of partitions.
//!
//! ```text
//! ShareFetch ─→ session ─→ acknowledging: apply ─→ gathering: acquire, or wait ─→ acknowledging: confirm ─→ response
//! ShareAcknowledge ─→ session ─→ acknowledging: apply, confirm ─→ response
//! ```

pub(crate) mod acknowledge;
mod acknowledging;
mod checks;
pub(crate) mod fetch;
mod gathering;
