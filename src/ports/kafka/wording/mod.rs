//! Begins error messages with Apache Kafka's sentences, because programs match them.
//!
//! ```text
//! a handler's response ─→ responses: each message and its subject ─→ sentences ─→ "Kafka's sentence (our advice)"
//! ```
//!
//! The controller sends its refusals as text, so `sentences` recognises them by `pattern`. `invalid_values` words the
//! refused values of configs. `tests/kafka_settings/admin_errors.txt` fails when a message and its pattern part ways.

mod invalid_values;
mod pattern;
pub(crate) mod responses;
pub(crate) mod sentences;
