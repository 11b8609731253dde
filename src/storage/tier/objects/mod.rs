//! The names and formats of a partition's objects. `uncached`, `scan` and `verify` download and check them.
//!
//! ```text
//! image: one entry ─→ manifest ─┬→ the newest segments
//!                               ├→ pages ─→ older segments
//!                               └→ state: the producers at the tiered end
//! ```

pub mod frame;
pub mod manifest;
pub mod name;
pub mod scan;
pub mod segment;
pub mod state;
pub mod uncached;
pub mod verify;
