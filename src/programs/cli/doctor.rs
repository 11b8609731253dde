//! `highwater doctor`: prints the problems that a node finds, and those that only a client can see.

use super::cluster_access::{AdminChannel, ClusterAccess, MESSAGE_BYTES_MAX, call_error};
use super::options;
use super::output::{self, Format};
use anyhow::ensure;
use clap::{Args, ValueEnum};
use highwater_proto::admin::doctor_client::DoctorClient;
use highwater_proto::admin::{FindProblemsRequest, FindProblemsResponse, Finding, Severity, Verdict};
use highwater_text::words::counted;
use highwater_wire::grpc_error;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;
use tonic::Code;
use verdict::DialRound;

mod bundle;
mod reach;
mod verdict;

/// The most rounds of dials to the Kafka addresses, and the pause between two of them.
const ROUNDS_MAX: usize = 4;
const ROUND_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(after_help = "\
Run it where your clients run: it dials each advertised Kafka address from here.
The exit code is 1 if there is a finding of the severity of --fail-on or worse.

Examples:
  highwater doctor
  highwater doctor -o json --fail-on critical
  highwater doctor --bundle                  also write an archive for a bug report")]
pub struct Doctor {
    /// Also write the recent logs, the configs without secrets and the metrics of all nodes into a new .tar.gz
    /// [default name: highwater-bundle-TIME.tar.gz]
    #[arg(long, value_name = "FILE", value_parser = options::path)]
    bundle: Option<Option<PathBuf>>,
    /// Exit with code 1 if there is a finding of this severity or worse
    #[arg(long, value_enum, value_name = "SEVERITY", default_value = "warning")]
    fail_on: FailOn,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FailOn {
    Note,
    Warning,
    Critical,
    Never,
}

pub async fn run(doctor: Doctor, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let bundle = doctor.bundle.map(bundle::unused_path).transpose()?;
    let (mut channel, mut report) = examine(access).await?;
    let (mut round, mut previous) = (reach::dial_all(access, &report).await, DialRound::default());
    for _ in 1..ROUNDS_MAX {
        if !round.needs_confirmation(&previous) {
            break;
        }
        tokio::time::sleep(ROUND_PAUSE).await;
        (channel, report) = examine(access).await?;
        previous = std::mem::replace(&mut round, reach::dial_all(access, &report).await);
    }
    report.findings.extend(round.findings);
    report.conclude();
    // A finding says it better.
    access.staleness.take();
    let mut json = to_json(&report);
    if format == Format::Table {
        print(&report)?;
    }
    let written = match &bundle {
        Some(path) => bundle::write(path, access, channel, &json).await,
        None => Ok(()),
    };
    access.staleness.take();
    if format == Format::Json {
        json["bundle"] = json!(bundle.filter(|_| written.is_ok()).map(|path| path.display().to_string()));
        output::json(&json)?;
    }
    written?;
    let least = match doctor.fail_on {
        FailOn::Note => Severity::Note,
        FailOn::Warning => Severity::Warning,
        FailOn::Critical => Severity::Critical,
        FailOn::Never => return Ok(()),
    };
    ensure!(report.findings.iter().all(|finding| finding.severity() < least), "the cluster needs attention");
    ensure!(report.verdict() != Verdict::Unknown, "the cluster could not be examined");
    Ok(())
}

/// Asks the first node that can examine the cluster. If none can, that is the finding.
async fn examine(access: &ClusterAccess) -> anyhow::Result<(Option<AdminChannel>, FindProblemsResponse)> {
    let mut failures = Vec::new();
    // This prefers a node that is ready. The others are asked if that one is starting.
    let preferred = access.admin().await.ok();
    let attempts = preferred.is_some().then_some(None).into_iter().chain(access.admin.iter().map(Some));
    for address in attempts {
        let connected = match address {
            Some(address) => access.probe(address).await.map(|(channel, _)| channel),
            None => preferred.clone().ok_or_else(String::new),
        };
        let reason = match connected {
            Err(reason) => reason,
            Ok(channel) => match client(channel.clone()).find_problems(FindProblemsRequest { thorough: true }).await {
                Ok(report) => return Ok((Some(channel), report.into_inner())),
                Err(status) => match status.code() {
                    Code::Unauthenticated | Code::PermissionDenied => return Err(call_error(status)),
                    _ => grpc_error::reason(&status),
                },
            },
        };
        failures.extend(address.map(|address| format!("{address}: {reason}")));
    }
    let finding = Finding::new(
        Severity::Critical,
        format!("No node can examine the cluster ({}).", failures.join("; ")),
    )
    .because("The cluster is down or starting, or its admin ports cannot be used from here. Nothing else was checked.")
    .mend(format!("Start the nodes, or give other addresses with --admin. {}", access.settings.advice()))
    .of_check("nodes");
    Ok((None, FindProblemsResponse { findings: vec![finding], checks: vec!["nodes".into()], ..Default::default() }))
}

/// Returns the result of a brief examination. Its verdict is unknown if the node gives none.
pub async fn health(channel: AdminChannel) -> FindProblemsResponse {
    let response = client(channel).find_problems(FindProblemsRequest::default()).await;
    response.map(tonic::Response::into_inner).unwrap_or_default()
}

fn client(channel: AdminChannel) -> DoctorClient<AdminChannel> {
    DoctorClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

fn print(report: &FindProblemsResponse) -> anyhow::Result<()> {
    for finding in &report.findings {
        output::line(format!(
            "{:<8}  {}: {}",
            name(finding.severity()).to_uppercase(),
            finding.check,
            finding.problem
        ))?;
        for (label, text) in [("why", &finding.consequence), ("fix", &finding.remedy), ("run", &finding.command)] {
            if !text.is_empty() {
                output::line(format!("{label:>8}  {text}"))?;
            }
        }
        output::line("")?;
    }
    let quiet = report.checks.iter().filter(|check| report.severity_of(check).is_none()).cloned();
    let (unknown, passed): (Vec<_>, Vec<_>) = quiet.partition(|check| report.incomplete_checks.contains(check));
    for (label, checks) in [("nothing found in", passed), ("unknown, because facts are missing", unknown)] {
        if !checks.is_empty() {
            output::line(format!("{label}: {}", checks.join(", ")))?;
        }
    }
    let count = |severity| report.findings.iter().filter(|finding| finding.severity() == severity).count() as u64;
    let [critical, warnings, notes] = [Severity::Critical, Severity::Warning, Severity::Note].map(count);
    if !report.findings.is_empty() {
        output::line(format!("{critical} critical, {}, {}", counted(warnings, "warning"), counted(notes, "note")))?;
    }
    output::line(match report.verdict() {
        Verdict::Unknown | Verdict::Unspecified => "the cluster's health is unknown".into(),
        verdict => format!("the cluster is {}", verdict.name()),
    })
}

fn to_json(report: &FindProblemsResponse) -> Value {
    let findings = report.findings.iter().map(|finding| {
        json!({
            "severity": name(finding.severity()), "check": finding.check, "problem": finding.problem,
            "consequence": finding.consequence, "remedy": finding.remedy,
            "command": Some(&finding.command).filter(|command| !command.is_empty()),
        })
    });
    let worst = report.findings.first().map(|finding| name(finding.severity()));
    json!({
        "health": report.verdict().name(), "worst": worst, "findings": Value::from_iter(findings),
        "checks": report.checks, "incomplete_checks": report.incomplete_checks,
    })
}

fn name(severity: Severity) -> &'static str {
    match severity {
        Severity::Unspecified | Severity::Note => "note",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}
