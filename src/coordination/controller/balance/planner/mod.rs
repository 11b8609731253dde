//! Plans the moves that even out the brokers. Pure and deterministic, and built on the standard library alone.
//!
//! ```text
//! Layout ─→ rounds ─→ racks ─→ replicas ─→ bytes ─→ leaders ─→ Plan
//!              ↑─────────────────────────────┘ again, until a round changes nothing
//! ```
//!
//! Each goal changes a `draft` of the placement in small steps. A step improves its own goal, and never worsens an
//! earlier one. So the planning ends, and a plan that was carried out leaves nothing to plan.
//!
//! A goal begins its work only when two brokers differ by more than the tolerance. It then goes on to half the
//! tolerance, so that small changes afterwards cause no further move.

mod bytes;
mod chains;
mod draft;
pub mod layout;
mod leaders;
mod pairs;
mod racks;
mod replicas;
pub mod rounds;

#[cfg(test)]
mod properties;
#[cfg(test)]
pub(crate) mod samples;
