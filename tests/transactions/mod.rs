//! Runs transactions on real nodes. Kafka Streams and Connect have their exactly-once tests in `tests/groups`.
//!
//! ```text
//! story      the same steps for each client library, through the programs in tests/clients
//! readers    followers and timeouts, with librdkafka
//! tools      Kafka's admin client and its transactions command
//! bad_input  requests that no correct client sends, written with raw_producer and wire
//! ```

mod bad_input;
mod librdkafka;
mod offset_versions;
mod raw_producer;
mod readers;
mod story;
mod tools;
pub mod wire;
