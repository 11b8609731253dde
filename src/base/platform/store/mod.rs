//! The object store of tiered storage: S3 and compatible stores, GCS, Azure, or a directory.
//!
//! ```text
//! settings ─→ client: Store ─→ its own threads ─→ attempts within one deadline ─→ cloud | directory | memory
//!                                                    ├→ counts: requests, bytes, errors
//!                                                    └→ error: the kind, and what to do
//! ```

mod client;
#[cfg(feature = "cloud-stores")]
mod cloud;
mod counts;
mod directory;
mod error;
mod runtime;
mod settings;

pub use client::{ObjectInfo, Store};
pub use counts::{Operation, StoreCounts};
#[cfg(feature = "cloud-stores")]
pub(crate) use error::Failure;
pub use error::{StoreError, StoreErrorKind};
pub use settings::{Cloud, Location, S3Settings, StoreSettings};
