//! Turns the plain text of help and comments into Markdown that the repository's viewer and mdBook show alike.

use regex::{Captures, Regex};
use std::sync::LazyLock;

/// Matches code in backticks, a long flag, or a character that Markdown would read as markup.
static SPECIAL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?<code>`[^`]+`)|(?<flag>\B--[a-z][a-z0-9-]*)|[\\`*<>\[\]~&$]|\b_|_\b").expect("a valid pattern")
});

/// Returns `plain` on one line, with its markup escaped. Flags become code, or mdBook would turn `--` into a dash.
pub(super) fn text(plain: &str) -> String {
    let line = plain.split_whitespace().collect::<Vec<_>>().join(" ");
    let escaped = |found: &Captures| match (found.name("code"), found.name("flag")) {
        (Some(code), _) => code.as_str().to_string(),
        (_, Some(flag)) => code(flag.as_str()),
        _ => format!("\\{}", &found[0]),
    };
    SPECIAL.replace_all(&line, escaped).into_owned()
}

/// As [`text`], with a full stop at the end.
pub(super) fn sentence(plain: &str) -> String {
    let text = text(plain);
    if text.is_empty() || text.ends_with(['.', '…', ':']) { text } else { text + "." }
}

pub(super) fn code(plain: &str) -> String {
    format!("`{plain}`")
}

pub(super) fn code_list(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    words.into_iter().map(|word| code(word.as_ref())).collect::<Vec<_>>().join(", ")
}

pub(super) fn code_block(lines: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let lines: String = lines.into_iter().map(|line| line.as_ref().to_string() + "\n").collect();
    format!("```text\n{lines}```\n\n")
}

/// Returns a paragraph, or nothing for an empty text.
pub(super) fn paragraph(markdown: &str) -> String {
    if markdown.is_empty() { String::new() } else { format!("{markdown}\n\n") }
}

/// Returns a table of cells that are Markdown already, or nothing if there are no rows.
pub(super) fn table<const N: usize>(headings: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let row = |cells: [String; N]| format!("| {} |\n", cells.map(|cell| cell.trim().replace('|', "\\|")).join(" | "));
    let rows: String = rows.into_iter().map(row).collect();
    if rows.is_empty() { rows } else { format!("| {} |\n|{}\n{rows}\n", headings.join(" | "), "---|".repeat(N)) }
}

pub(super) fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-").replace(|letter: char| !letter.is_alphanumeric() && letter != '-', "")
}

/// Returns a link to a heading of the same page.
pub(super) fn link(label: &str, heading: &str) -> String {
    format!("[{label}](#{})", anchor(heading))
}

#[test]
fn text_does_not_become_markup() {
    assert_eq!(text("<N> of *,\n  [a](b) __c or a_b"), r"\<N\> of \*, \[a\](b) \__c or a_b");
    assert_eq!(text("`a <b> --c` and --dry-run, a--b `"), r"`a <b> --c` and `--dry-run`, a--b \`");
    assert_eq!(table(["a"], [[code("0|1")]]), "| a |\n|---|\n| `0\\|1` |\n\n");
}
