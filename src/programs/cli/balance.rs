//! `highwater balance`: plan, apply, status, on, off, pin, unpin.

mod views;

use super::cluster_access::{ClusterAccess, call_error};
use super::json;
use super::output::{self, Format};
use super::progress::{CountProgress, each_second};
use clap::{Args, Subcommand, value_parser};
use highwater_proto::admin::{
    ApplyBalanceRequest, DescribeBalanceRequest, DescribeBalanceResponse, SetBalancerEnabledRequest,
    SetTopicPinnedRequest,
};
use serde_json::json;
use std::io::IsTerminal;

/// After this many failed calls in a row, `apply` stops watching.
const FAILURES_MAX: u32 = 10;

/// Even out replicas, bytes and leaders over the brokers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater balance status        what the balancer does, and the reasons for its latest moves
  highwater balance plan          the moves that would even out the brokers; changes nothing
  highwater balance apply         make these moves, even if the balancer is off
  highwater balance off
  highwater balance pin orders    never move the replicas of this topic")]
pub struct Balance {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show what the balancer does or waits for, and its latest moves with their reasons
    Status(Limit),
    /// Show the moves that would even out the brokers, and the loads before and after; changes nothing
    Plan(Limit),
    /// Even out the brokers once, even if the balancer is off
    ///
    /// The controller makes the moves, a few at a time and within the replication throttle. They continue after Ctrl-C.
    /// `highwater balance off` ends them.
    Apply {
        /// Do not wait until the moves are complete
        #[arg(long)]
        no_wait: bool,
    },
    /// Turn the balancer on, so that the controller evens out the brokers by itself
    On,
    /// Turn the balancer off; moves that have begun still complete
    Off,
    /// Keep the replicas and preferred leaders of a topic where they are; `broker remove` still moves them
    Pin {
        /// The name of the topic
        topic: String,
    },
    /// Let the balancer move a pinned topic again
    Unpin {
        /// The name of the topic
        topic: String,
    },
}

#[derive(Debug, Args)]
struct Limit {
    /// List at most this many moves
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u32).range(1..=5_000))]
    limit: u32,
}

pub async fn run(balance: Balance, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    match balance.command {
        Command::Status(Limit { limit }) => views::status(&describe(access, false, limit).await?, format),
        Command::Plan(Limit { limit }) => views::plan(&describe(access, true, limit).await?, format),
        Command::Apply { no_wait } => apply(access, no_wait, format).await,
        Command::On => set_enabled(access, true, format).await,
        Command::Off => set_enabled(access, false, format).await,
        Command::Pin { topic } => set_pinned(access, topic, true, format).await,
        Command::Unpin { topic } => set_pinned(access, topic, false, format).await,
    }
}

async fn describe(access: &ClusterAccess, plan: bool, limit: u32) -> anyhow::Result<DescribeBalanceResponse> {
    let described = access.balance().await?.describe(DescribeBalanceRequest { plan, limit }).await;
    Ok(described.map_err(call_error)?.into_inner())
}

async fn set_enabled(access: &ClusterAccess, enabled: bool, format: Format) -> anyhow::Result<()> {
    access.balance().await?.set_enabled(SetBalancerEnabledRequest { enabled }).await.map_err(call_error)?;
    match format {
        Format::Json => output::json(&json!({ "enabled": enabled })),
        Format::Table if enabled => output::line("the balancer is on; `highwater balance status` shows its moves"),
        Format::Table => output::line("the balancer is off; moves under way complete"),
    }
}

async fn set_pinned(access: &ClusterAccess, topic: String, pinned: bool, format: Format) -> anyhow::Result<()> {
    let request = SetTopicPinnedRequest { topic: topic.clone(), pinned };
    access.balance().await?.set_pinned(request).await.map_err(call_error)?;
    match format {
        Format::Json => output::json(&json!({ "topic": topic, "pinned": pinned })),
        Format::Table if pinned => output::line(format!("topic {topic} is pinned: the balancer does not move it")),
        Format::Table => output::line(format!("the balancer may move topic {topic} again")),
    }
}

async fn apply(access: &ClusterAccess, no_wait: bool, format: Format) -> anyhow::Result<()> {
    let begun = access.balance().await?.apply(ApplyBalanceRequest {}).await.map_err(call_error)?.into_inner();
    match format {
        Format::Json => output::json_line(&json::of(&begun))?,
        Format::Table if begun.moves == 0 => output::line("nothing to move; `highwater balance plan` shows the loads")?,
        Format::Table => output::line(format!("began {}", views::work(begun.moves, begun.bytes)))?,
    }
    if no_wait || begun.moves == 0 {
        return Ok(());
    }
    wait(access, begun.moves, format).await?;
    let left = describe(access, true, 1).await?;
    match format {
        Format::Json => output::json_line(&json!({ "moves_left": left.planned_moves, "applying": false })),
        Format::Table if left.planned_moves == 0 => output::line("all moves are complete"),
        Format::Table => output::line(format!(
            "the moves have ended; `highwater balance plan` shows {} more, because the cluster or the balancer's \
             setting changed meanwhile",
            left.planned_moves
        )),
    }
}

/// Shows the progress until the controller has ended the request. Each call connects again, because nodes may die.
async fn wait(access: &ClusterAccess, total: u32, format: Format) -> anyhow::Result<()> {
    let progress = CountProgress::new("balance", "moves", format);
    let mut ticks = each_second();
    let (mut failures, mut told) = (0, String::new());
    loop {
        ticks.tick().await;
        let DescribeBalanceResponse { applying, state, moves_left, bytes_left, .. } =
            match describe(access, false, 1).await {
                Ok(described) => described,
                Err(error) if failures >= FAILURES_MAX => return Err(error),
                Err(_) => {
                    failures += 1;
                    continue;
                }
            };
        failures = 0;
        if !applying {
            return Ok(());
        }
        let is_waiting = state.starts_with("waiting");
        if moves_left == 0 && !is_waiting {
            continue;
        }
        if moves_left > 0 {
            progress.show(total.saturating_sub(moves_left).into(), total.max(moves_left).into());
        }
        let is_news = is_waiting && told != state;
        match format {
            Format::Json => {
                output::json_line(&json!({ "moves_left": moves_left, "bytes_left": bytes_left, "state": state }))?;
            }
            // A terminal has the bar, so it gets only the reasons for a standstill.
            Format::Table if std::io::stdout().is_terminal() && !is_news => {}
            Format::Table if moves_left == 0 => output::line(format!("{}  {state}", output::time_of_day()))?,
            Format::Table => {
                output::line(format!(
                    "{}  {state}; left: {}",
                    output::time_of_day(),
                    views::work(moves_left, bytes_left)
                ))?;
            }
        }
        told = state;
    }
}
