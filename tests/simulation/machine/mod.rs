//! The simulated world: hosts with clocks and disks, their processes, and the network between them. It knows nothing of
//! Kafka.
//!
//! ```text
//! scheduler: the next event ─┬→ process: run a tokio runtime until its tasks wait ─┐
//!                            ├→ thread: resume a job or a worker ──────────────────┼→ platform ─→ seam ─→ disk, socket
//!                            └→ network: deliver bytes ─→ wake the reader          ┘
//! ```
//!
//! All of it runs in one thread, and time moves only between events. `native` gives the running process its host's
//! clock and seeded random bytes. `trace` hashes all that happens.

pub mod bucket;
pub mod disk;
pub mod host;
mod native;
pub mod network;
pub mod process;
mod queue;
pub mod scheduler;
pub mod seam;
mod socket;
mod thread;
pub mod trace;

pub use self::native::{cpu_time, end_at_closed_pipe, exit};
pub use self::queue::{now, now_ms, sleep, stream};
