//! Prints the outcomes of checks and changes.

use crate::json;
use crate::output::{self, Format};
use highwater_proto::admin::{ChangeMirrorResponse, MirrorFinding, MirrorReport, MirrorSeverity};
use highwater_text::words::{counted, named};
use serde_json::{Value, json};

/// Prints a report, and fails if it has an error. `success` begins the last line of a report without one.
pub(crate) fn findings(link: &str, report: &MirrorReport, success: &str, format: Format) -> anyhow::Result<()> {
    let MirrorReport { source_cluster_id, topics, groups, findings } = report;
    if format == Format::Json {
        let findings = findings.iter().map(|finding| json::with(finding, json!({ "severity": severity(finding) })));
        output::json(&json::with(report, json!({ "link": link, "findings": Value::from_iter(findings) })))?;
    } else {
        for finding in findings {
            output::line(format!("{:<8}  {}: {}", severity(finding).to_uppercase(), finding.subject, finding.problem))?;
            output::line(format!("     fix  {}", finding.remedy))?;
        }
    }
    if let Some(first) = findings.iter().find(|finding| finding.severity() == MirrorSeverity::Error) {
        match format {
            Format::Json => anyhow::bail!("nothing was changed: {}: {} {}", first.subject, first.problem, first.remedy),
            Format::Table => anyhow::bail!("nothing was changed; correct the errors above"),
        }
    }
    if format == Format::Table {
        let groups =
            if groups.is_empty() { String::new() } else { format!(" and {}", counted(groups.len() as u64, "group")) };
        output::line(format!(
            "{success} {}{groups} from cluster {source_cluster_id}",
            counted(topics.len() as u64, "topic")
        ))?;
    }
    Ok(())
}

fn severity(finding: &MirrorFinding) -> &'static str {
    match finding.severity() {
        MirrorSeverity::Error => "error",
        MirrorSeverity::Warning => "warning",
        MirrorSeverity::Note | MirrorSeverity::Unspecified => "note",
    }
}

/// `verb` says what happened to the topics, such as "paused".
pub(crate) fn change(link: &str, changed: &ChangeMirrorResponse, verb: &str, format: Format) -> anyhow::Result<()> {
    let ChangeMirrorResponse { topics, warnings, lag_records } = changed;
    if format == Format::Json {
        return output::json(&json::with(changed, json!({ "link": link })));
    }
    match topics.is_empty() {
        true => output::line(format!("link {link}: no topic needed a change"))?,
        false => output::line(format!("link {link}: {verb} {}", named("topic", topics)))?,
    }
    if let Some(records) = lag_records {
        output::line(format!("{} known to be missing", counted(records.unsigned_abs(), "record")))?;
    }
    self::warnings(warnings)
}

pub(crate) fn warnings(warnings: &[String]) -> anyhow::Result<()> {
    warnings.iter().try_for_each(|warning| output::line(format!("warning: {warning}")))
}
