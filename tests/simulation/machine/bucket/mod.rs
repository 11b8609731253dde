//! The bucket of a run. It behaves as S3 does: each request is atomic, and a listing sees every finished write.
//!
//! ```text
//! client: a node's `ObjectStore` ─→ requests: latency and faults ─→ objects: the buckets by URL ←─ the checks
//! ```
//!
//! No fault of the network stands between a node and the bucket, so a node that is cut off still writes there.

mod client;
mod objects;
mod requests;

pub(super) use self::client::open;
pub use self::objects::{Bucket, Effect};
pub use self::requests::{BucketFault, harm, heal, of, read_by};
