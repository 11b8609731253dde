//! Fuzz targets for the decoders that read bytes from clients, disks, buckets, other nodes and other clusters.
//!
//! Each target is a module with two functions. `run` takes one input and panics if a promise is broken. `seeds` makes
//! valid inputs to start from.
#![allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam")]

pub mod batches;
pub mod bucket_objects;
pub mod client_metrics;
pub mod codecs;
pub mod frame;
pub mod log_recovery;
mod logins;
pub mod node_messages;
pub mod records;
#[cfg(test)]
mod replay;
pub mod requests;
mod sample_log;
pub mod schemas;
pub mod source_responses;

/// Makes a program of a target. With `SEEDS=write` it first writes its seeds into the kept corpus.
#[macro_export]
macro_rules! target {
    ($name:ident) => {
        libfuzzer_sys::fuzz_target!(
            init: $crate::write_seeds_if_asked(stringify!($name), $crate::$name::seeds),
            |input: &[u8]| $crate::$name::run(input)
        );
    };
}

pub fn write_seeds_if_asked(target: &str, seeds: fn() -> Vec<Vec<u8>>) {
    if std::env::var_os("SEEDS").is_some_and(|value| value == "write") {
        let folder = format!("{}/corpus/{target}", env!("CARGO_MANIFEST_DIR"));
        std::fs::create_dir_all(&folder).expect("the corpus is writable");
        for (number, seed) in seeds().iter().enumerate() {
            std::fs::write(format!("{folder}/seed-{number:02}"), seed).expect("the corpus is writable");
        }
    }
}
