//! Kafka's v2 record batches: their header, checks, compression, and a builder for batches that the broker writes.
//!
//! ```text
//! a client's batches ─→ validate (lengths, CRC, counts) ─→ inspect (each record, once) ─→ recode if need be ─→ the log
//! a leader's batches ─→ validate ────────────────────────────────────────────────────────────────────────────→ the log
//! the broker's own   ─→ builder, control ─→ validate ────────────────────────────────────────────────────────→ the log
//! the log ─→ scan (reads the keys one by one) ─→ retain (removes some records) ─→ the log
//! ```
//!
//! | file | subject |
//! |---|---|
//! | `batch` | the header, and finding one batch after the other |
//! | `validate` | `ValidBatches`: bytes whose headers and CRCs were checked |
//! | `inspect` | the check of all records that a client sends, without a copy |
//! | `recode` | another codec, the append time, a corrected newest timestamp |
//! | `record` | the records inside a batch |
//! | `stream` | the records of a batch of any size, one at a time |
//! | `scan` | the keys of a batch of any size, for compaction |
//! | `retain` | a batch without some of its records, for compaction |
//! | `builder`, `control` | new batches; the markers that end transactions |
//! | `compression`, `codec`, `encoder` | the codecs' names; compression of a whole batch, and piece by piece |
//! | `source`, `decoder`, `window`, `lz4_frame` | decompression piece by piece, within a bound |
//! | `leased` | the memory that decompression needs from the node's budget |
//! | `due` | the headers that name the time of a record's delivery |
//! | `partitioner` | the partition of a key, as Kafka's clients choose it |
//! | `error`, `varint` | `RecordError`; the numbers inside records |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod batch;
pub mod builder;
mod codec;
pub mod compression;
pub mod control;
mod decoder;
pub mod due;
mod encoder;
pub mod error;
pub mod inspect;
pub mod json;
pub mod leased;
mod lz4_frame;
pub mod partitioner;
mod recode;
pub mod record;
pub mod retain;
pub mod scan;
mod source;
pub mod stream;
pub mod validate;
pub mod varint;
mod window;

// For the fuzz targets.
#[doc(hidden)]
pub use codec::{compress, decompress};
