//! A transactional producer of either protocol.
//!
//! ```text
//! producer: begin, send, commit, recover ─┬→ requests: each is repeated until its response is final
//!                                         └→ id: may this producer be refused, and may it still succeed?
//! ```

mod id;
mod lenient;
mod producer;
mod requests;

pub use self::id::{Refusal, TransactionalId};
pub use self::producer::{TransactionalProducer, stable_offset};
pub use self::requests::Protocol;
