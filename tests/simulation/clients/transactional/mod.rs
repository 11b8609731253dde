//! A transactional producer of either protocol.
//!
//! ```text
//! producer: begin, add, end ─┬→ requests: each is repeated until its response is final
//! sending: the batches       ├→ strays: the requests that may still arrive
//! impolite: abandoned ones   └→ refusals ─→ id: may this producer be refused, and may it still succeed?
//! lenient: a simpler producer, of one partition ─→ requests, id
//! ```

pub(super) mod id;
mod impolite;
mod lenient;
mod producer;
mod refusals;
mod requests;
mod sending;
mod strays;

pub use self::id::{Refusal, TransactionalId};
pub use self::producer::{TransactionalProducer, stable_offset};
pub use self::requests::Protocol;
