//! Copies records from a partition that this broker leads to any other, exactly once. Dead letters, redrives and
//! schedules move their records this way.
//!
//! ```text
//! lookup: reads the source ─→ series: numbers a step ─→ the caller stores it ─→ calls: appends to the target
//!                                                   settling: the time until the target cannot lose it ←─┘
//! ```

pub mod calls;
pub mod lookup;
pub mod series;
pub mod settling;
