//! Prints one snapshot, as text or as JSON.

use super::source::Snapshot;
use super::state::Query;
use super::tables;
use highwater_cli::json::canonical;
use highwater_cli::output;
use highwater_platform::clock;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(crate) fn print_text(snapshot: &Snapshot, query: &Query) -> anyhow::Result<()> {
    output::line(tables::health(snapshot).0)?;
    output::line(tables::load(snapshot).join("; "))?;
    for listing in tables::all(snapshot, query, clock::wall_ms()) {
        output::line("")?;
        if listing.rows.is_empty() {
            output::line(listing.if_empty)?;
            continue;
        }
        output::line(&listing.title)?;
        output::line(&listing.head)?;
        listing.rows.iter().try_for_each(|(row, _)| output::line(row))?;
    }
    Ok(())
}

/// Prints the messages of the admin API with the names of their fields.
pub(crate) fn print_json(snapshot: &Snapshot) -> anyhow::Result<()> {
    let Snapshot { health, cluster, traffic, topics, groups, clients, elections } = snapshot;

    let silent = [&traffic.silent_nodes, &topics.silent_nodes, &groups.silent_nodes, &clients.silent_nodes];
    let silent: BTreeSet<i32> = silent.into_iter().flatten().copied().collect();
    let traffic = canonical(traffic)?;
    let mut rows = canonical(topics)?["topics"].take();
    for (row, _) in rows.as_array_mut().into_iter().flatten().zip(&topics.topics).filter(|(_, one)| !one.is_complete())
    {
        for figure in ["size_bytes", "records", "rates", "last_write_ms"] {
            row[figure] = Value::Null;
        }
    }
    output::json(&json!({
        "answered_by": cluster.answered_by,
        "health": health.verdict().name(),
        "silent_nodes": silent,
        "stale": cluster.stale_ms.is_some(),
        "now": snapshot.knows_load().then_some(&traffic["now"]),
        "history": traffic["history"],
        "nodes": traffic["nodes"],
        "topics": rows,
        "groups_incomplete": groups.incomplete,
        "groups": canonical(groups)?["groups"],
        "clients": canonical(clients)?["clients"],
        "elections": canonical(elections)?["elections"],
    }))
}
