//! An empty crate that depends on every library of the workspace, and that the tests of every crate depend on.
//!
//! Cargo compiles a library with the features that the selected packages ask for. Without this crate, `cargo test -p`
//! would find another set of features for each package, and compile most libraries again.
