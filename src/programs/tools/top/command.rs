//! The arguments of `highwater top`, which choose the live view or one snapshot.

use super::source::Source;
use super::state::{Query, TOPIC_SORTS};
use super::{live, plain};
use clap::Args;
use clap::builder::PossibleValuesParser;
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::output::Format;
use highwater_text::times;
use std::io::{self, IsTerminal};
use std::time::Duration;

/// The rows of each list in the live view.
const LIVE_ROWS: u32 = 200;
const SNAPSHOT_ROWS: u32 = 10;

/// Show nodes, throughput, topics, groups, clients and elections, live.
#[derive(Debug, Args)]
#[command(after_help = "\
Keys:
  1-6, Tab, ←, →     switch the view          s   sort by the next column
  ↑, ↓, PgUp, PgDn   scroll                   /   filter topics and groups by name
  h                  last minutes or hour     p   pause
  q, Ctrl-C          quit

Without a terminal, and with -o json, one snapshot is printed.

Examples:
  highwater top
  highwater top --once --sort size --limit 20
  highwater top --topic orders          who writes and reads this topic
  highwater top -o json | jq .clients")]
pub struct Top {
    /// Print one snapshot and exit, instead of showing the live view
    #[arg(long)]
    once: bool,
    /// Time between two updates
    #[arg(long, default_value = "1s", value_name = "DURATION", value_parser = interval, conflicts_with = "once")]
    interval: Duration,
    /// Order of the topics
    #[arg(long, default_value = TOPIC_SORTS[0], ignore_case = true, value_parser = PossibleValuesParser::new(TOPIC_SORTS))]
    sort: String,
    /// Show only this topic, with its groups and clients
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Most rows of each list [default: 200, or 10 in a snapshot]
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: Option<u32>,
}

pub async fn run(top: Top, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let can_draw = io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
    let is_live = can_draw && !top.once && format == Format::Table;
    anyhow::ensure!(
        is_live || top.interval == Duration::from_secs(1),
        "without a terminal, and with -o json, one snapshot is printed; leave out --interval"
    );
    let query = Query {
        topic_sort: TOPIC_SORTS.iter().position(|sort| sort.eq_ignore_ascii_case(&top.sort)).unwrap_or(0),
        topic: top.topic.unwrap_or_default(),
        limit: top.limit.unwrap_or(if is_live { LIVE_ROWS } else { SNAPSHOT_ROWS }),
        ..Query::default()
    };
    let mut source = Source::new(access);
    let snapshot = source.read(&query).await?;
    match format {
        _ if is_live => live::run(source, snapshot, query, top.interval).await,
        Format::Table => plain::print_text(&snapshot, &query),
        Format::Json => plain::print_json(&snapshot),
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    match times::duration_ms(text)? {
        ms @ 200..=3_600_000 => Ok(Duration::from_millis(ms.unsigned_abs())),
        _ => Err("the interval must lie between 200ms and 1h".into()),
    }
}
