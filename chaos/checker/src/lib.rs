//! The history of a run's clients, and its judge. The chaos program and the simulator share both. Nothing here does
//! I/O, or uses code of the broker.

pub mod chance;
pub mod checker;
pub mod history;
