//! Keeps the reference pages equal to the code.
//!
//! A page has written prose, and generated parts between `<!-- generated: NAME -->` and `<!-- end -->`.
//! `GOLDEN=write cargo test --test integration manual::reference` writes those parts.

mod commands;
mod grpc;
mod markdown;
mod metrics;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const WRITE: &str = "GOLDEN=write cargo test --test integration manual::reference";
const END: &str = "<!-- end -->\n";

/// The name in a part's mark, and the part's Markdown.
type Part = (&'static str, String);

/// Compares the generated parts of the page at `path` with `parts`, or writes them. Returns the current page.
fn check_page(path: &str, parts: &[Part]) -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    let page = fs::read_to_string(&file).unwrap_or_else(|error| panic!("cannot read {path}: {error}"));
    assert!(page.contains(WRITE), "{path} must name the command that writes it: {WRITE}");
    let mut current = page.clone();
    for (name, text) in parts {
        let begin = format!("<!-- generated: {name} -->\n");
        let (before, rest) = current.split_once(&begin).unwrap_or_else(|| panic!("{path} lacks the line {begin}"));
        let end = rest.split_once(END).filter(|(old, _)| !old.contains("<!-- generated: "));
        let (_, after) = end.unwrap_or_else(|| panic!("the part '{name}' of {path} must end with {END}"));
        current = format!("{before}{begin}\n{}\n\n{END}{after}", text.trim_end());
    }
    assert_eq!(page.matches("<!-- generated: ").count(), parts.len(), "{path} has a mark that no code fills");
    if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
        fs::write(file, &current).expect("the page is written");
    } else if let Some((number, (old, new))) =
        (1..).zip(page.lines().zip(current.lines())).find(|(_, (old, new))| old != new)
    {
        panic!("{path}:{number} differs from the code.\npage: {old}\ncode: {new}\nTo update the page, run: {WRITE}");
    }
    current
}

/// A second heading with the same anchor would take the links of the first one, and no link checker would notice.
fn assert_unique_anchors(page: &str) {
    let mut anchors = BTreeSet::new();
    for heading in page.lines().filter(|line| line.starts_with("##")) {
        assert!(anchors.insert(markdown::anchor(heading.trim_start_matches(['#', ' ']))), "{heading} is there twice");
    }
}

#[test]
fn the_page_of_commands_is_current() {
    assert_unique_anchors(&check_page("docs/reference/commands.md", &commands::parts()));
}

#[test]
fn the_page_of_the_grpc_api_is_current() {
    assert_unique_anchors(&check_page("docs/reference/grpc.md", &grpc::parts()));
}

#[test]
fn the_tables_of_metrics_are_current() {
    check_page("docs/reference/metrics.md", &metrics::parts());
}
