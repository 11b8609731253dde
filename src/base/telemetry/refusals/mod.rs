//! The clients that this node has refused. Every port for clients reports here, so each can be found by its address.
//!
//! ```text
//! kafka/refusals, registry ─────→ report ─┬→ table ─┬→ a log line, within bounds for each address and for all
//!                                         │         └→ the doctor's check `clients`
//!                                         └→ highwater_client_refusals_total
//! ```

pub mod cause;
pub mod report;
pub mod table;
