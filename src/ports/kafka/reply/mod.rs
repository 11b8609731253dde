//! Responses on their way to the socket.
//!
//! ```text
//! response ─→ outbox ─→ socket
//!              ↑  └─ the client does not read, and others wait for memory ─→ postponed: the places of its records
//!              └──── the client reads again, and the log gives the same bytes ───┘
//! ```

mod outbox;
pub(crate) mod postponed;
mod response;
#[cfg(test)]
pub(crate) mod samples;

pub(crate) use outbox::Outbox;
pub(crate) use response::{HandlerTiming, Reply};
