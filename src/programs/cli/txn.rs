//! `highwater txn`: list, describe, find-hanging, abort.

use super::cluster_access::{ClusterAccess, call_error};
use super::json;
use super::output::{self, Format, Table, or_dash};
use crate::cells;
use anyhow::ensure;
use clap::{Args, Subcommand};
use highwater_proto::admin::*;
use highwater_text::{amounts, times};
use serde_json::json;

/// List and describe transactions; find and abort hanging ones.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater txn list --older-than 1m        transactions that have held up read_committed consumers for a minute
  highwater txn describe payments-1
  highwater txn find-hanging
  highwater txn abort --topic orders --partition 3 --start-offset 1200")]
pub struct Txn {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the transactional ids of all coordinators
    List {
        /// List only ids in this state: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort;
        /// may be repeated
        #[arg(long, value_name = "STATE")]
        state: Vec<String>,
        /// List only transactions that have been open for this long, such as 30s or 5m
        #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
        older_than: Option<u64>,
    },
    /// Show a transactional id, and the partitions of its open transaction
    Describe {
        /// The producer's transactional.id, as `highwater txn list` shows it
        transactional_id: String,
    },
    /// Find transactions that are open in a partition, and that no coordinator will end
    FindHanging {
        /// Look only at producers that have written nothing for this long
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration_ms)]
        older_than: u64,
    },
    /// Abort a hanging transaction in one partition; read_committed consumers will never get its records
    Abort {
        /// The transaction's topic
        #[arg(long)]
        topic: String,
        /// The transaction's partition
        #[arg(long)]
        partition: i32,
        /// The offset of the transaction's first record, as find-hanging shows it
        #[arg(long, value_name = "OFFSET")]
        start_offset: i64,
    },
}

fn duration_ms(text: &str) -> Result<u64, String> {
    times::duration_ms(text).map(i64::unsigned_abs)
}

pub async fn run(txn: Txn, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut client = access.transactions().await?;
    match txn.command {
        Command::List { state, older_than } => {
            let request = ListTransactionsRequest { states: state, older_than_ms: older_than, forwarded: false };
            print_list(client.list(request).await.map_err(call_error)?.get_ref(), format)
        }
        Command::Describe { transactional_id } => {
            let request = DescribeTransactionRequest { transactional_id, forwarded: false };
            print_description(client.describe(request).await.map_err(call_error)?.into_inner(), format)
        }
        Command::FindHanging { older_than } => {
            let request = FindHangingRequest { older_than_ms: older_than, ..Default::default() };
            print_hanging(client.find_hanging(request).await.map_err(call_error)?.get_ref(), format)
        }
        Command::Abort { topic, partition, start_offset } => {
            let request = AbortTransactionRequest { topic, partition, start_offset, forwarded: false };
            let aborted = client.abort(request).await.map_err(call_error)?.into_inner().aborted.unwrap_or_default();
            match format {
                Format::Json => output::json(&json!({ "aborted": json::of(&aborted) })),
                Format::Table => output::line(format!(
                    "aborted the transaction of producer {} that began at offset {start_offset} of {}-{partition}",
                    aborted.producer_id, aborted.topic
                )),
            }
        }
    }
}

fn print_list(found: &ListTransactionsResponse, format: Format) -> anyhow::Result<()> {
    if !found.silent_brokers.is_empty() {
        let brokers = output::list(&found.silent_brokers);
        output::note(&format!("warning: brokers {brokers} did not answer; their transactions are missing"));
    } else if !found.complete {
        output::note("warning: some transactions may be missing, because they have no coordinator right now");
    }
    if found.unlisted > 0 {
        output::note(&format!("warning: {} more ids are not listed; use --state or --older-than", found.unlisted));
    }
    match format {
        Format::Json => output::json(&json::of(found)),
        Format::Table => table(&found.transactions).print(),
    }
}

fn print_description(found: DescribeTransactionResponse, format: Format) -> anyhow::Result<()> {
    let (summary, partitions) = (found.transaction.unwrap_or_default(), found.partitions.iter());
    if format == Format::Json {
        return output::json(&json::with(&summary, json!({ "partitions": json::list(&found.partitions) })));
    }
    table(&[summary]).print()?;
    let names: Vec<String> = partitions.map(|one| format!("{}-{}", one.topic, one.partition)).collect();
    output::line("")?;
    output::line(format!("partitions: {}", if names.is_empty() { "none".to_string() } else { names.join(" ") }))
}

/// Prints the result of a search. Fails if some partitions were not searched, so that no script takes them for clean.
fn print_hanging(found: &FindHangingResponse, format: Format) -> anyhow::Result<()> {
    let mut gaps: Vec<String> =
        found.failures.iter().map(|one| format!("broker {}: {}", one.broker, one.reason)).collect();
    if found.partitions_without_leader > 0 {
        gaps.push(format!("partitions without a leader: {}; start their brokers", found.partitions_without_leader));
    }
    if format == Format::Json {
        output::json(&json!({ "hanging": json::list(&found.transactions), "complete": gaps.is_empty() }))?;
    } else if let Some(HangingTransaction { topic, partition, start_offset, .. }) = found.transactions.first() {
        hanging_table(&found.transactions).print()?;
        let command =
            format!("highwater txn abort --topic {topic} --partition {partition} --start-offset {start_offset}");
        output::lines(format!("\nto abort the first: {command}"))?;
    } else if gaps.is_empty() {
        output::line("no transaction hangs")?;
    }
    ensure!(gaps.is_empty(), "some partitions were not searched\n  {}", gaps.join("\n  "));
    Ok(())
}

fn table(transactions: &[TransactionSummary]) -> Table {
    let mut table =
        Table::new(&["transactional id", "state", "open for", "timeout", "producer", "epoch", "coordinator"]);
    for one in transactions {
        table.row(cells![
            one.transactional_id,
            one.state,
            or_dash(one.open_ms.map(amounts::duration)),
            amounts::duration(one.timeout_ms),
            one.producer_id,
            one.producer_epoch,
            one.coordinator
        ]);
    }
    table
}

fn hanging_table(transactions: &[HangingTransaction]) -> Table {
    let mut table = Table::new(&["topic", "partition", "start offset", "producer", "epoch", "last write", "leader"]);
    for one in transactions {
        table.row(cells![
            one.topic,
            one.partition,
            one.start_offset,
            one.producer_id,
            one.producer_epoch,
            or_dash((one.last_timestamp_ms >= 0).then(|| times::shown(one.last_timestamp_ms))),
            one.leader
        ]);
    }
    table
}
