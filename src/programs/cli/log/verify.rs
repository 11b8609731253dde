//! `highwater log verify`: says for each file that it is good, or what is wrong, where, and what to do.

use super::super::output::{self, Format};
use super::dump::{fields_to_json, fields_to_text};
use highwater_log::inspect::report::{FileReport, Problem};
use highwater_log::inspect::segment_check::Progress;
use highwater_log::inspect::verify::{Listener, verify};
use highwater_platform::clock;
use highwater_text::amounts;
use serde_json::{Value, json};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How often the progress is printed while one file is read.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn run(files: &[PathBuf], format: Format) -> anyhow::Result<()> {
    let (mut checked, mut wrong) = (0, 0);
    let mut printed = Ok(());
    let mut report = |report: FileReport| {
        checked += 1;
        wrong += u64::from(!report.is_good());
        printed = match format {
            Format::Json => output::json_line(&to_json(&report)),
            Format::Table => to_lines(&report).iter().try_for_each(output::line),
        };
        if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let mut told = clock::now();
    let mut progress = |progress: Progress<'_>| tell(&progress, &mut told);
    let mut unreadable = 0;
    for path in files {
        match verify(path, &mut Listener { report: &mut report, progress: &mut progress }) {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => break,
            Err(error) => {
                output::note(&format!("highwater: {error}"));
                unreadable += 1;
            }
        }
    }
    printed?;
    anyhow::ensure!(wrong == 0, "{wrong} of {checked} files are not good");
    anyhow::ensure!(unreadable == 0, "{unreadable} of {} paths were not checked", files.len());
    Ok(())
}

/// Prints how far the check has come, but not too often.
fn tell(progress: &Progress<'_>, told: &mut Instant) {
    if told.elapsed() < PROGRESS_INTERVAL {
        return;
    }
    *told = clock::now();
    let Progress { path, bytes, bytes_in_all } = progress;
    let (done, all) = (amounts::bytes(*bytes), amounts::bytes(*bytes_in_all));
    output::note(&format!("checked {done} of {all} of {}", path.display()));
}

fn to_lines(report: &FileReport) -> Vec<String> {
    let path = report.path.display();
    let facts = fields_to_text(&report.facts);
    let facts = if facts.is_empty() { facts } else { format!("  {facts}") };
    if let Some(reason) = &report.unchecked {
        return vec![format!("unchecked  {path}  {reason}")];
    }
    if report.is_good() {
        return vec![format!("good  {path}{facts}")];
    }
    let mut lines = vec![format!("WRONG  {path}{facts}")];
    let mut remedy = "";
    for problem in &report.problems {
        let Problem { position, offset, reason, .. } = problem;
        let position = position.map(|position| format!("position {position}"));
        let offset = offset.map(|offset| format!("offset {offset}"));
        let place = position.into_iter().chain(offset).collect::<Vec<_>>().join(", ");
        if !remedy.is_empty() && remedy != problem.remedy {
            lines.push(format!("  to do: {remedy}"));
        }
        remedy = problem.remedy;
        lines.push(if place.is_empty() { format!("  {reason}") } else { format!("  {place}: {reason}") });
    }
    if report.more_problems > 0 {
        lines.push(format!("  and {} more", amounts::thousands(report.more_problems)));
    }
    lines.push(format!("  to do: {remedy}"));
    lines
}

fn to_json(report: &FileReport) -> Value {
    let problem = |problem: &Problem| {
        json!({
            "position": problem.position,
            "offset": problem.offset.map(|offset| offset.0),
            "problem": problem.reason,
            "to_do": problem.remedy,
        })
    };
    json!({
        "file": report.path.to_string_lossy(),
        "result": match (&report.unchecked, report.is_good()) {
            (Some(_), _) => "unchecked",
            (None, true) => "good",
            (None, false) => "wrong",
        },
        "reason": report.unchecked,
        "facts": fields_to_json(&report.facts),
        "problems": report.problems.iter().map(problem).collect::<Vec<_>>(),
        "more_problems": report.more_problems,
    })
}
