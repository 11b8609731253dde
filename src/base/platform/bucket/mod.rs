//! The bucket of tiered storage: S3 and compatible services, GCS, Azure, or a directory.
//!
//! ```text
//! settings ─→ client ─→ its own threads ─→ attempts within one deadline ─→ cloud | directory | memory
//!                                             ├→ counts: requests, bytes, errors
//!                                             └→ error: the kind, and what to do
//! ```

mod client;
#[cfg(feature = "cloud-stores")]
mod cloud;
mod counts;
mod directory;
mod error;
mod runtime;
mod settings;

pub use client::{BucketClient, ObjectInfo};
pub use counts::{Operation, RequestCounts};
#[cfg(feature = "cloud-stores")]
pub(crate) use error::Failure;
pub use error::{RequestError, RequestErrorKind};
pub use settings::{BucketSettings, Cloud, Location, S3Settings};
