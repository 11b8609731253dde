//! The checks that every run makes of its clusters. Each workload checks its own clients.

mod agreement;
mod liveness;
pub mod replicas;

pub use self::agreement::agreement;
pub use self::liveness::{clean_stop, progress, ready};
