//! Prints the last lines of `cargo test`: the tests that were skipped, by their reason.
//!
//! Rust's harness counts a test that skips itself as passed, and hides its output.
#![allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam")]

mod list;

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, io};

fn main() -> io::Result<()> {
    if std::env::args().any(|argument| argument == "--list") {
        return Ok(());
    }
    let path = list::path();
    let lines = if path.exists() { fs::read_to_string(&path)? } else { String::new() };
    let mut by_reason: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (test, reason) in lines.lines().filter_map(|line| line.split_once('\t')) {
        by_reason.entry(reason).or_default().insert(test);
    }
    println!("\nTests marked `ignored` are long, or need a setup by hand; see docs/internals/development.md.");
    if by_reason.is_empty() {
        println!("No other test was skipped.");
        return Ok(());
    }
    println!("Other tests SKIPPED, whole or in part: {}", BTreeSet::from_iter(by_reason.values().flatten()).len());
    for (reason, tests) in &by_reason {
        let modules = BTreeSet::from_iter(tests.iter().filter_map(|test| test.split("::").next()));
        println!("{:>5}  {reason} ({})", tests.len(), Vec::from_iter(modules).join(", "));
    }
    let kept = path.with_file_name("skipped.txt");
    println!("{} names each test. docs/start/install.md lists the tools for the tests.", kept.display());
    fs::rename(path, kept)
}
