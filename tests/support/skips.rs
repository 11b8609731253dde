//! Skips tests that this machine cannot run. `tests/skipped` reports them at the end of `cargo test`.

#[path = "../skipped/list.rs"]
mod list;

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

/// Notes that the running test leaves out its work, or a part of it. Fails in CI.
pub fn skip(reason: &str) {
    static LIST: LazyLock<Mutex<File>> = LazyLock::new(|| Mutex::new(File::create(list::path()).expect("a file")));
    assert!(!in_ci(), "CI must not skip tests, but {reason}; .ci/tools installs the tools");
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a part of a test");
    writeln!(LIST.lock(), "{test}\t{reason}").expect("the list is written");
    // The harness would hide the output of `eprintln!`.
    let _ = std::io::stderr().write_all(format!("SKIPPED {test}: {reason}\n").as_bytes());
}

fn in_ci() -> bool {
    std::env::var("CI").is_ok_and(|value| value == "true" || value == "1")
}

/// Returns whether a tool runs with these arguments, and [skips](skip) the test if not.
pub fn have(tool: &str, arguments: &[&str]) -> bool {
    // Some tools take a second to print their version.
    static TRIED: Mutex<BTreeMap<String, bool>> = Mutex::new(BTreeMap::new());
    let line = format!("{tool} {}", arguments.join(" "));
    let runs = *TRIED.lock().entry(line.clone()).or_insert_with(|| {
        let status = Command::new(tool).args(arguments).stdout(Stdio::null()).stderr(Stdio::null()).status();
        status.is_ok_and(|status| status.success())
    });
    if !runs {
        skip(&format!("`{}` does not run here", line.trim_start_matches(concat!(env!("CARGO_MANIFEST_DIR"), "/"))));
    }
    runs
}
