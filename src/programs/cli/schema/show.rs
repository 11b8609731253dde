//! `highwater schema list`, `show` and `diff`.

use crate::cluster_access::{SchemasClient, call_error};
use crate::output::{self, Format, Table, or_dash};
use crate::{cells, json};
use anyhow::Context;
use clap::Args;
use highwater_proto::admin::{DescribeSubjectRequest, FindSchemaRequest, ListSubjectsRequest, SchemaVersion};
use highwater_text::escape::escaped_except;
use highwater_text::times;
use highwater_text::words::joined;
use serde_json::json;
use std::io::{self, IsTerminal, Write};

/// The unchanged lines that are printed on each side of a change.
const CONTEXT_LINES: usize = 3;

#[derive(Debug, Args)]
pub(super) struct List {
    /// Only subjects whose names contain this text
    filter: Option<String>,
    /// Also list subjects whose versions are all deleted
    #[arg(long)]
    deleted: bool,
}

#[derive(Debug, Args)]
pub(super) struct Show {
    /// The subject; with --id it only chooses the context
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// The version [default: the latest]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..), conflicts_with = "id")]
    version: Option<i32>,
    /// Find the schema by its id or its GUID
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Print only the stored text, for a file
    #[arg(long)]
    raw: bool,
}

#[derive(Debug, Args)]
pub(super) struct Diff {
    /// The subject
    subject: String,
    /// The older version [default: the one before the newer]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    older: Option<i32>,
    /// The newer version [default: the latest]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    newer: Option<i32>,
}

pub(super) async fn list(list: List, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let (filter, mut subjects) = (list.filter.unwrap_or_default(), Vec::new());
    let link = loop {
        let skip = u32::try_from(subjects.len())?;
        let request = ListSubjectsRequest { filter: filter.clone(), include_deleted: list.deleted, skip, limit: 0 };
        let page = client.list(request).await.map_err(call_error)?.into_inner();
        let is_last = page.subjects.is_empty() || (subjects.len() + page.subjects.len()) as u64 >= page.total;
        subjects.extend(page.subjects);
        if is_last {
            break page.link;
        }
    };
    if format == Format::Json {
        return output::json(&json!({ "subjects": json::list(&subjects), "link": link }));
    }
    if let Some(link) = link {
        output::note(&format!(
            "the link {link} copies these schemas; they are read-only until its topics are promoted"
        ));
    }
    let mut table = Table::new(&["subject", "format", "versions", "latest", "id", "compatibility", "mode"]);
    for one in subjects {
        table.row(cells![one.subject, one.format, one.versions, one.version, one.id, one.compatibility, one.mode]);
    }
    table.print()
}

pub(super) async fn show(show: Show, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    anyhow::ensure!(!show.raw || format != Format::Json, "the JSON has the stored text in `text`; leave out --raw");
    let (mut subject, mut version) = (show.subject.unwrap_or_default(), show.version);
    if let Some(id) = show.id {
        let found = client.find(FindSchemaRequest { subject, id, version }).await.map_err(call_error)?;
        let schema = found.into_inner().schema.unwrap_or_default();
        (subject, version) = (schema.subject, Some(schema.version));
    }
    let request = DescribeSubjectRequest { subject, version, compare_with: None };
    let described = client.describe(request).await.map_err(call_error)?.into_inner();
    let (schema, summary) = (described.schema.unwrap_or_default(), described.summary.unwrap_or_default());
    let versions = described.versions.iter().rev();
    if format == Format::Json {
        let live = Vec::from_iter(versions.filter(|one| !one.deleted).map(|one| one.version));
        let more = json!({
            "versions": live, "compatibility": summary.compatibility, "mode": summary.mode,
            "referenced_by": json::list(&described.referenced_by),
        });
        return output::json(&json::with(&schema, more));
    }
    if show.raw {
        let text =
            if io::stdout().is_terminal() { escaped_except(&schema.text, &['\n']) } else { (&schema.text).into() };
        return Ok(writeln!(io::stdout(), "{}", text.trim_end_matches('\n'))?);
    }
    let deleted = |one: &SchemaVersion| if one.deleted { " (deleted)" } else { "" };
    let references = schema.references.iter().map(|one| format!("{}={}:{}", one.name, one.subject, one.version));
    let referrers = described.referenced_by.iter().map(|one| format!("{}:{}", one.subject, one.version));
    let facts = [
        ("subject", schema.subject.clone()),
        ("version", format!("{}{}", schema.version, deleted(&schema))),
        ("all versions", joined(versions.map(|one| format!("{}{}", one.version, deleted(one))), ", ")),
        ("id", schema.id.to_string()),
        ("guid", schema.guid.clone()),
        ("format", schema.format.clone()),
        ("registered", or_dash(schema.registered_ms.map(times::shown))),
        ("compatibility", summary.compatibility),
        ("mode", summary.mode),
        ("references", joined(references, ", ")),
        ("referenced by", joined(referrers, ", ")),
        ("metadata", schema.metadata.clone()),
        ("rules", schema.rule_set.clone()),
    ];
    for (name, value) in facts.iter().filter(|(_, value)| !value.is_empty()) {
        output::line(format!("{name:<14} {value}"))?;
    }
    output::line("")?;
    described.lines.iter().try_for_each(output::line)
}

pub(super) async fn diff(diff: Diff, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let request = DescribeSubjectRequest { subject: diff.subject, version: diff.newer, compare_with: diff.older };
    let described = client.describe(request).await.map_err(call_error)?.into_inner();
    let SchemaVersion { subject, version, .. } = described.schema.unwrap_or_default();
    let other = described.compared_with.with_context(|| format!("'{subject}' has no version before {version}"))?;
    let (older, newer) = (other.min(version), other.max(version));
    if format == Format::Json {
        return output::json(&json!({
            "subject": subject, "older": older, "newer": newer, "changes": described.changes,
            "backward_breaks": described.backward_breaks, "forward_breaks": described.forward_breaks,
        }));
    }
    output::line(format!("{subject}: from version {older} to version {newer}"))?;
    around_changes(&described.changes).into_iter().try_for_each(output::line)?;
    output::line("")?;
    for (reader, writer, breaks) in
        [(newer, older, described.backward_breaks), (older, newer, described.forward_breaks)]
    {
        match breaks.is_empty() {
            true => output::line(format!("Version {reader} reads the records of version {writer}."))?,
            false => output::line(format!("Version {reader} cannot read the records of version {writer}:"))?,
        }
        breaks.iter().try_for_each(|one| output::line(format!("  {one}")))?;
    }
    Ok(())
}

/// Puts an ellipsis in the place of lines that are far from all changes.
fn around_changes(lines: &[String]) -> Vec<&str> {
    let is_near = |place: usize| {
        let near = &lines[place.saturating_sub(CONTEXT_LINES)..lines.len().min(place + CONTEXT_LINES + 1)];
        near.iter().any(|line| !line.starts_with(' '))
    };
    let mut shown = Vec::from_iter((0..lines.len()).map(|place| if is_near(place) { &lines[place] } else { "…" }));
    shown.dedup_by(|one, other| *one == "…" && *other == "…");
    shown
}
