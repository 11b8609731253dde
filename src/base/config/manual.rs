//! Keeps the tables of `docs/reference/configuration.md` equal to the definitions. `GOLDEN=write cargo test -p highwater-config manual` writes
//! them anew.

use super::definition::{Definition, Effect, Kind};
use super::{broker, group, topic};
use highwater_platform::disk;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// A table begins with `<!-- table: NAME -->` and ends with this line.
const END: &str = "<!-- end -->\n";

fn values(kind: Kind) -> String {
    let number = |min: &str, max: i64| match max {
        i64::MAX => format!("from {min}"),
        max if max == i64::from(i32::MAX) => format!("from {min}"),
        max => format!("{min} to {max}"),
    };
    let words = |words: &[&str]| words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ");
    match kind {
        Kind::Boolean => "`true`, `false`".to_string(),
        Kind::Int { min, max } => number(&min.to_string(), max),
        Kind::IntOrAuto { min, max } => format!("-1, or {}", number(&min.to_string(), max)),
        Kind::Decimal { min, max } if max == f64::MAX => format!("from {min}"),
        Kind::Decimal { min, max } => format!("{min} to {max}"),
        Kind::Text | Kind::Secret => "text".to_string(),
        Kind::List => "list".to_string(),
        Kind::OneOf(allowed) | Kind::OneOfAnyCase(allowed) => words(allowed),
        Kind::ListOf(allowed) => format!("list of {}", words(allowed)),
        Kind::AddressCounts => "a list of address:count".to_string(),
        Kind::Replicas => "`*`, or a list of partition:broker".to_string(),
    }
}

fn default(definition: &Definition) -> String {
    if definition.default.is_empty() { String::new() } else { format!("`{}`", definition.default) }
}

/// The table of the configs that have an effect. `last` gives the last column.
fn working(definitions: &[Definition], heading: &str, last: impl Fn(&Definition) -> String) -> String {
    let mut table = format!("| config | default | values | meaning | {heading} |\n|---|---|---|---|---|\n");
    for one in definitions.iter().filter(|definition| definition.effect == Effect::Works) {
        let doc = one.doc.replace('|', "\\|");
        writeln!(table, "| `{}` | {} | {} | {doc} | {} |", one.name, default(one), values(one.kind), last(one))
            .expect("a string grows");
    }
    table
}

/// The table of the configs with another effect, gathered by their reason.
fn others(effect: Effect) -> String {
    let mut by_reason = BTreeMap::<&str, Vec<String>>::new();
    for one in broker::definitions().iter().filter(|definition| definition.effect == effect) {
        by_reason.entry(one.doc.trim_start_matches("No effect: ")).or_default().push(format!("`{}`", one.name));
    }
    let mut table = "| reason | configs |\n|---|---|\n".to_string();
    for (reason, names) in by_reason {
        writeln!(table, "| {} | {} |", reason.replace('|', "\\|"), names.join(", ")).expect("a string grows");
    }
    table
}

fn tables() -> [(&'static str, String); 5] {
    let synonym = |one: &Definition| one.broker_synonym.map(|name| format!("`{name}`")).unwrap_or_default();
    let running = |one: &Definition| if one.change.is_dynamic() { "yes" } else { "" }.to_string();
    [
        ("broker", working(broker::definitions(), "may change while brokers run", running)),
        ("topic", working(topic::definitions(), "broker config that gives the default", synonym)),
        ("group", working(group::definitions(), "broker config that gives the default", synonym)),
        ("no effect", others(Effect::None)),
        ("refused", others(Effect::Refused)),
    ]
}

#[test]
fn the_manual_lists_every_config_as_it_is_defined() {
    let page = include_str!("../../../docs/reference/configuration.md");
    let mut current = page.to_string();
    for (name, table) in tables() {
        let begin = format!("<!-- table: {name} -->\n");
        let (before, rest) = current.split_once(&begin).unwrap_or_else(|| panic!("no line {begin}"));
        let (_, after) = rest.split_once(END).unwrap_or_else(|| panic!("the table {name} has no end"));
        current = format!("{before}{begin}\n{table}\n{END}{after}");
    }
    if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/configuration.md");
        disk::write_atomic(&path, current.as_bytes()).expect("the page is written");
        return;
    }
    let difference = page.lines().zip(current.lines()).find(|(old, new)| old != new);
    assert_eq!(
        difference, None,
        "(page, definitions); GOLDEN=write cargo test -p highwater-config manual writes the tables"
    );
    assert_eq!(page.len(), current.len());
}
