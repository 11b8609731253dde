//! Fetches of followers: one fetcher for each leader, durability and lane keeps a fetch session with it.
//!
//! ```text
//! reconcile ─→ Fetchers ─→ Mailbox ─→ Fetcher ─→ client::fetch_session ─→ the leader's replica listener
//!                                       └─→ partition/follow: append or truncate
//! ```

mod cuts;
mod fetcher;
pub(super) mod fetchers;
mod mailbox;
mod slow_flushes;
