//! The calls that differ between operating systems.
//!
//! ```text
//! disk, process ─→ Os ─┬→ linux: openat2, preadv2, fallocate, syncfs, O_DIRECT, pidfd and /proc
//!                      └→ portable: POSIX alone, for macOS; the feature `portable` selects it on Linux too
//! ```
//!
//! Both forms implement [`OsCalls`]. Unit tests on Linux compile and run both.

#![allow(clippy::disallowed_methods, reason = "only this crate may call them")]

mod calls;
#[cfg(all(target_os = "linux", any(test, not(feature = "portable"))))]
mod linux;
#[cfg(any(test, feature = "portable", not(target_os = "linux")))]
mod portable;
#[cfg(test)]
mod tests;

pub(crate) use calls::OsCalls;
pub use calls::{RunState, Usage};
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::Linux as Os;
#[cfg(any(feature = "portable", not(target_os = "linux")))]
pub(crate) use portable::Portable as Os;
