//! The Kafka protocol on the wire: frames, checked decoding, and error codes. Also the words for failed gRPC calls.
//!
//! ```text
//! request    socket ─→ frame: length, then that many bytes ─→ codec: header ─→ guard: are all lengths true?
//!               ─→ codec: the typed request ─→ kafka/dispatch
//! response   kafka/connection ←─ codec: one buffer with length, header and body
//! ```
//!
//! `apis` declares each served API: its key, its versions, and the `layout` that the guard walks. `structs` derives
//! codec and layout for the messages in `share` and `streams`. `kafka-protocol` has the codecs of all others.
//!
//! A string that is not UTF-8 is read as `lossy` describes.
//!
//! The responses that the crate `client` reads pass `frame`, `codec` and `guard` in the same way.
//! `compaction` has the tagged fields by which brokers agree on deletions, `markers` those of transactions,
//! `mirror_origin` that of a link's reversal, and `forks` that of a source's losses.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod apis;
pub mod codec;
pub mod compaction;
pub mod dead_letters;
pub mod embedded;
pub mod error_code;
pub mod forks;
pub mod frame;
pub mod grpc_error;
pub mod guard;
mod layout;
pub mod lossy;
pub mod markers;
pub mod mirror_origin;
pub mod share;
pub mod streams;
mod structs;
