//! `highwater cluster recover`: shows the plan for a lost majority, has it confirmed, and follows the recovery.

use super::recovery_report;
use crate::cluster_access::{AdminChannel, ClusterAccess, MESSAGE_BYTES_MAX, call_error};
use crate::output::{self, Format};
use crate::{confirmation, json};
use anyhow::{Context, bail};
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use highwater_platform::clock;
use highwater_proto::admin::recovery_client::RecoveryClient;
use highwater_proto::admin::{DescribeLastRecoveryRequest, RecoverRequest, RecoveryReport, RecoveryState};
use highwater_text::escape::escaped;
use highwater_text::words::{joined, named};
use std::io::{self, IsTerminal};
use std::time::Duration;
use tonic::{Code, Status};

const POLL_PAUSE: Duration = Duration::from_millis(200);
/// The survivors restart during a recovery, and one that has crashed first reads its logs.
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// The same, until a node has told that the recovery has begun.
const FIRST_SILENCE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true).args(["lost", "last"]))]
pub(crate) struct Recover {
    /// The nodes whose data directories are lost for good, such as 2,3
    #[arg(long, value_name = "NODES", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    lost: Vec<i32>,
    /// Carry out the plan with this token, without asking
    #[arg(long, value_name = "TOKEN", conflicts_with = "last", value_parser = NonEmptyStringValueParser::new())]
    execute: Option<String>,
    /// Show the recovery under way, or else the result of the last one
    #[arg(long)]
    last: bool,
}

pub(crate) async fn run(recover: Recover, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let done = carry_out(recover, access, format).await;
    // The usual warning would advise to start the lost nodes.
    access.staleness.take();
    done
}

async fn carry_out(recover: Recover, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    if recover.last {
        let last = ask_any(access, async |mut client| client.describe_last(DescribeLastRecoveryRequest {}).await).await;
        return print(&last.map_err(call_error)?, format);
    }
    let mut request = RecoverRequest { lost: recover.lost, token: recover.execute.unwrap_or_default() };
    if request.token.is_empty() {
        let deadline = clock::now() + FIRST_SILENCE_MAX;
        let plan = loop {
            match ask(access, &request).await {
                // A survivor may have been started a moment ago.
                Err(status) if status.code() == Code::Unavailable && clock::now() < deadline => {
                    tokio::time::sleep(POLL_PAUSE).await
                }
                outcome => break outcome,
            }
        };
        let plan = plan.map_err(call_error).context("nothing was changed")?;
        if plan.state() == RecoveryState::Planned {
            print(&plan, format)?;
            if !is_confirmed(&plan, format)? {
                return Ok(());
            }
        }
        request.token = plan.token;
    }
    print(&follow(access, &request).await?, format)
}

/// Asks a person at a terminal. Scripts get the command that confirms the plan.
fn is_confirmed(plan: &RecoveryReport, format: Format) -> anyhow::Result<bool> {
    output::note(&format!(
        "\nGo on only if the data of {} is lost for good. A node that is only down or cut off can never return with its \
         data afterwards.",
        named("node", &plan.lost)
    ));
    if format == Format::Table && io::stdin().is_terminal() {
        return confirmation::ask("recover", "nothing was changed").map(|()| true);
    }
    let (lost, token) = (joined(&plan.lost, ","), &plan.token);
    output::note(&format!(
        "Nothing was changed. To carry out this plan, repeat the command with --lost {lost} --execute {token}"
    ));
    Ok(false)
}

/// Begins the recovery, unless it has begun, and shows its steps until it is done.
async fn follow(access: &ClusterAccess, request: &RecoverRequest) -> anyhow::Result<RecoveryReport> {
    let (mut shown, mut has_begun, mut heard_at) = (String::new(), false, clock::now());
    loop {
        let step = match ask(access, request).await {
            Ok(report) if report.state() == RecoveryState::Done => return Ok(report),
            Ok(report) => {
                (has_begun, heard_at) = (true, clock::now());
                report.step
            }
            Err(status) if is_refusal(&status) => {
                let outcome = match has_begun {
                    true => "the recovery was given up or replaced",
                    false => "nothing was changed",
                };
                return Err(call_error(status).context(outcome));
            }
            Err(status) if clock::now() > heard_at + if has_begun { SILENCE_MAX } else { FIRST_SILENCE_MAX } => {
                bail!(
                    "{}\nThe recovery may have begun. Repeat this command once all survivors run and have opened their logs.",
                    call_error(status)
                )
            }
            Err(_) if has_begun => "waiting for the survivors to restart".to_string(),
            Err(status) => format!("trying again: {}", call_error(status)),
        };
        if step != shown {
            output::note(&format!("{}  {}", output::time_of_day(), escaped(&step)));
            shown = step;
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

async fn ask(access: &ClusterAccess, request: &RecoverRequest) -> Result<RecoveryReport, Status> {
    ask_any(access, async |mut client| client.recover(request.clone()).await).await
}

/// Calls the nodes in turn, until one has a report. An empty node responds too, but knows nothing of the cluster.
async fn ask_any(
    access: &ClusterAccess,
    call: impl AsyncFn(RecoveryClient<AdminChannel>) -> Result<tonic::Response<RecoveryReport>, Status>,
) -> Result<RecoveryReport, Status> {
    let (mut refusal, mut failures) = (None, Vec::new());
    let mut hint = "; --admin names the nodes to ask";
    for address in &access.admin {
        let asked = async {
            // A paused node would hold up a call that has no deadline.
            access.probe(address).await.map_err(Status::unavailable)?;
            let channel = access.stream_channel(address).await.map_err(Status::unavailable)?;
            // A node that responds gives the remedy itself.
            hint = "";
            call(RecoveryClient::new(channel).max_decoding_message_size(4 * MESSAGE_BYTES_MAX)).await
        };
        match asked.await {
            Ok(report) => return Ok(report.into_inner()),
            Err(status) if status.code() == Code::NotFound => refusal = Some(status),
            Err(status) if is_refusal(&status) => return Err(status),
            Err(status) => {
                failures.push(format!("{address}: {}", call_error(status)));
            }
        }
    }
    let text = format!("no surviving node can tell ({}){hint}", failures.join("; "));
    Err(refusal.unwrap_or_else(|| Status::unavailable(text)))
}

/// Tells whether a repeated call would fail in the same way.
fn is_refusal(status: &Status) -> bool {
    use Code::*;
    matches!(
        status.code(),
        FailedPrecondition | Aborted | InvalidArgument | Unauthenticated | PermissionDenied | Unimplemented
    )
}

fn print(report: &RecoveryReport, format: Format) -> anyhow::Result<()> {
    match format {
        Format::Json => output::json(&json::of(report)),
        Format::Table => recovery_report::lines(report).iter().try_for_each(output::line),
    }
}
