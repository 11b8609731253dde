//! The object store of a run. It behaves as S3 does: each request is atomic, and a listing sees every finished write.
//!
//! ```text
//! store: a node's `ObjectStore` ─→ requests: latency and faults ─→ objects: the buckets by URL ←─ the checks
//! ```
//!
//! No fault of the network stands between a node and the store, so a node that is cut off still writes there.

mod objects;
mod requests;
mod store;

pub use self::objects::{Bucket, Effect};
pub use self::requests::{BucketFault, harm, heal, of, read_by};
pub(super) use self::store::open;
