//! Runs transactions on real nodes. Kafka Streams and Connect have their exactly-once tests in `tests/groups`.
//!
//! ```text
//! story      the same steps for each client library, through the programs in tests/clients
//! readers    followers and timeouts, with librdkafka
//! tools      Kafka's admin client and its transactions command
//! bad_input  requests that no correct client sends, written with raw_producer and wire
//! deposed    a node that wakes from a pause, and a coordinator that moves
//! limits     a coordinator that is full
//! ```

mod bad_input;
mod deposed;
pub mod librdkafka;
mod limits;
mod offset_versions;
pub mod raw_producer;
mod readers;
mod story;
mod tools;
pub mod wire;
