//! Plays each cell of the table in docs/operate/crossings.md on real nodes.
//!
//! Every kind of state changes twice, "early" and "late". A survivor, a backup or a mirror that is behind has only the
//! early change. After the event, the number of changes that are left must be the one that the cell names.

pub mod events;
mod kinds;
pub mod site;

use kinds::KINDS;
use site::Site;

const PAGE: &str = include_str!("../../docs/operate/crossings.md");
/// The word of a cell, by the number of changes that are left.
const OUTCOMES: [&str; 3] = ["gone", "older", "kept"];

/// Returns the cells of the table, with its head as the first row.
fn table() -> Vec<Vec<&'static str>> {
    let lines = PAGE.lines().skip_while(|line| !line.starts_with("| state |")).take_while(|line| !line.is_empty());
    let cells = |line: &'static str| line.trim_matches('|').split('|').map(str::trim).collect();
    lines.filter(|line| !line.starts_with("|-")).map(cells).collect()
}

fn assert_column(event: &str, site: &Site) {
    let table = table();
    let column = table[0].iter().position(|head| *head == event).expect("the table has the event");
    let mut wrong = Vec::new();
    for (kind, row) in KINDS.iter().zip(&table[1..]) {
        eprintln!("looking at {}", kind.name);
        let found = OUTCOMES[(kind.changes_left)(site)];
        if row[column].split(' ').next() != Some(found) {
            wrong.push(format!("{}: {found}, but the table says {}", kind.name, row[column]));
        }
    }
    assert!(wrong.is_empty(), "{event}:\n{}", wrong.join("\n"));
}

#[test]
fn every_row_and_column_is_played() {
    let table = table();
    assert_eq!(Vec::from_iter(table[1..].iter().map(|row| row[0])), KINDS.map(|kind| kind.name));
    for event in &table[0][1..] {
        assert!(include_str!("table/events.rs").contains(&format!("assert_column({event:?}")), "no test plays {event}");
    }
}
