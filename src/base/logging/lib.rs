//! The macros that write the node's log: those of `tracing`, with the names of loggers that users know.
//!
//! `tracing` names a logger after its crate, as in `highwater_replica::upkeep`. Filters and log lines have to say
//! `highwater::replica::upkeep`. The name is converted at compile time, and no other crate depends on `tracing`.

pub use tracing::{self, field};

/// Returns a module's path with `::` in place of its first underscore. `N` is one more than the length of the path.
#[doc(hidden)]
pub const fn logger_name<const N: usize>(module: &str) -> [u8; N] {
    let (product, rest) = module.as_bytes().split_at("highwater".len());
    let mut name = [b':'; N];
    let (head, tail) = name.split_at_mut(product.len());
    head.copy_from_slice(product);
    tail.split_at_mut(2).1.copy_from_slice(rest.split_at(1).1);
    name
}

#[doc(hidden)]
#[macro_export]
macro_rules! logger {
    () => {{
        const BYTES: [u8; module_path!().len() + 1] = $crate::logger_name(module_path!());
        const NAME: &str = match str::from_utf8(&BYTES) {
            Ok(name) => name,
            Err(_) => module_path!(),
        };
        NAME
    }};
}

#[macro_export]
macro_rules! error {
    ($($line:tt)+) => { $crate::tracing::error!(target: $crate::logger!(), $($line)+) };
}

#[macro_export]
macro_rules! warn {
    ($($line:tt)+) => { $crate::tracing::warn!(target: $crate::logger!(), $($line)+) };
}

#[macro_export]
macro_rules! info {
    ($($line:tt)+) => { $crate::tracing::info!(target: $crate::logger!(), $($line)+) };
}

#[macro_export]
macro_rules! debug {
    ($($line:tt)+) => { $crate::tracing::debug!(target: $crate::logger!(), $($line)+) };
}
