//! Prints the output: lines, tables for people, and JSON for programs.
//!
//! Every function here escapes control characters, because clients choose many of the names that commands print.

use clap::ValueEnum;
use highwater_platform::clock;
use highwater_text::escape::escaped;
pub use highwater_text::escape::escaped_json;
use highwater_text::times;
use highwater_text::words::joined;
use serde_json::Value;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

const UNKNOWN: &str = "unknown";

static OUTLASTS_READER: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    #[default]
    Table,
    Json,
}

/// Prints one line and flushes it. An error usually means a closed pipe, at which `println!` would panic.
pub fn line(text: impl AsRef<str>) -> anyhow::Result<()> {
    write_line(&escaped(text.as_ref()))
}

/// Prints a text of several lines. Line feeds stay, so the text must hold no names that clients chose.
pub fn lines(text: impl AsRef<str>) -> anyhow::Result<()> {
    write_line(&escaped_lines(text.as_ref()))
}

/// Prints one line of cells with tabs between them.
pub fn tab_separated(cells: &[String]) -> anyhow::Result<()> {
    write_line(&cells.iter().map(|cell| escaped(cell)).collect::<Vec<_>>().join("\t"))
}

/// Lets the command go on when its reader has gone, as in `highwater … | head`. Otherwise it would stop half way, and
/// end with success whatever it had found. A command that only streams does not call this.
pub fn outlast_reader() {
    OUTLASTS_READER.store(true, Ordering::Relaxed);
}

fn write_line(text: &str) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe && OUTLASTS_READER.load(Ordering::Relaxed) => Ok(()),
        written => Ok(written?),
    }
}

fn escaped_lines(text: &str) -> String {
    text.split('\n').map(escaped).collect::<Vec<_>>().join("\n")
}

/// Standard output for many lines, which the caller escapes itself. Flush it at the end.
pub fn many_lines() -> impl Write {
    io::BufWriter::with_capacity(64 << 10, io::stdout().lock())
}

/// Prints a text on standard error, like [`lines`]. Ignores a failure, at which `eprintln!` would panic.
pub fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{}", escaped_lines(text));
}

pub fn json(value: &Value) -> anyhow::Result<()> {
    write_line(&escaped_json(format!("{value:#}")))
}

/// Prints one JSON value on one line.
pub fn json_line(value: &Value) -> anyhow::Result<()> {
    write_line(&escaped_json(value.to_string()))
}

/// Returns the cells of a row from values of any types that can be displayed.
#[macro_export]
macro_rules! cells {
    ($($cell:expr),* $(,)?) => {
        vec![$($cell.to_string()),*]
    };
}

/// A table whose columns are as wide as their widest cell. Numbers are aligned to the right.
#[derive(Debug)]
pub struct Table {
    head: Vec<&'static str>,
    rows: Vec<Vec<String>>,
    /// The heads of further columns that are aligned to the right.
    right: Vec<&'static str>,
}

impl Table {
    pub fn new(head: &[&'static str]) -> Table {
        Table { head: head.to_vec(), rows: Vec::new(), right: Vec::new() }
    }

    /// Aligns these columns to the right, although their numbers have units.
    pub fn align_right(self, heads: &[&'static str]) -> Table {
        Table { right: heads.to_vec(), ..self }
    }

    pub fn row(&mut self, cells: Vec<String>) {
        assert_eq!(cells.len(), self.head.len(), "a row has a cell for each column");
        self.rows.push(cells.iter().map(|cell| escaped(cell).into_owned()).collect());
    }

    /// Returns the lines, without trailing blanks.
    pub fn lines(&self) -> Vec<String> {
        let columns = 0..self.head.len();
        let width = |text: &str| text.chars().count();
        let widths: Vec<usize> = columns
            .clone()
            .map(|c| self.rows.iter().map(|row| width(&row[c])).chain([width(self.head[c])]).max().unwrap_or(0))
            .collect();
        let is_number = |text: &str| text == "-" || text == UNKNOWN || text.parse::<f64>().is_ok();
        let has_numbers = |c: usize| !self.rows.is_empty() && self.rows.iter().all(|row| is_number(&row[c]));
        let right: Vec<bool> = columns.map(|c| self.right.contains(&self.head[c]) || has_numbers(c)).collect();
        let render = |cells: Vec<&str>| {
            let padded: Vec<String> = cells
                .iter()
                .enumerate()
                .map(|(c, cell)| {
                    let blanks = " ".repeat(widths[c] - width(cell));
                    if right[c] { format!("{blanks}{cell}") } else { format!("{cell}{blanks}") }
                })
                .collect();
            padded.join("  ").trim_end().to_string()
        };
        let head = render(self.head.clone());
        let rows = self.rows.iter().map(|row| render(row.iter().map(String::as_str).collect()));
        std::iter::once(head).chain(rows).collect()
    }

    pub fn print(&self) -> anyhow::Result<()> {
        self.lines().iter().try_for_each(line)
    }
}

/// Returns the value as text, or "-" if there is none.
pub fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_string(), |value| value.to_string())
}

/// Returns the value as text, or "unknown" if no node could tell it.
pub fn or_unknown<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| UNKNOWN.to_string(), |value| value.to_string())
}

/// Returns numbers as "1,2,3", or "-" if there are none.
pub fn list(numbers: &[i32]) -> String {
    if numbers.is_empty() { "-".to_string() } else { joined(numbers, ",") }
}

/// Returns the time of day in UTC, such as "12:00:01".
pub fn time_of_day() -> String {
    times::day_and_time(clock::wall_ms()).1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align_numbers_right_and_words_left() {
        let mut table = Table::new(&["topic", "partitions", "leader"]);
        table.row(vec!["orders".into(), "6".into(), "1".into()]);
        table.row(vec!["a".into(), "12".into(), "-".into()]);
        assert_eq!(
            table.lines(),
            ["topic   partitions  leader", "orders           6       1", "a               12       -"]
        );
    }

    #[test]
    fn an_empty_table_is_its_head_and_width_counts_characters() {
        assert_eq!(Table::new(&["a", "b"]).lines(), ["a  b"]);
        let mut table = Table::new(&["x", "y"]);
        table.row(vec!["1→2".into(), "ü".into()]);
        assert_eq!(table.lines()[1], "1→2  ü");
        assert_eq!(table.lines()[0], "x    y");
    }
}
