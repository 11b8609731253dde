//! Faults in the cluster. Choosing them from a seed is separate from making them.
//!
//! ```text
//! seed ─→ plan (pure): rounds of one to three faults ─→ driver: begin, hold, heal ─→ every place must take writes again
//! ```

pub mod aim;
pub mod driver;
pub mod inject;
pub mod kind;
pub mod plan;
pub mod power;
pub mod table;
