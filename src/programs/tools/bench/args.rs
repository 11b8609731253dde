//! The arguments of `highwater bench`.

use clap::{Args, Subcommand, ValueEnum, value_parser};
use highwater_cli::options::name_and_value;
use highwater_client::producer::Acks;
use highwater_text::times;
use std::time::Duration;

const DURATION_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Measure the throughput and latency of any Kafka-compatible cluster.
#[derive(Debug, Args)]
#[command(after_help = "\
Without a TOPIC the command creates one, and deletes it afterwards. Ctrl-C prints the result so far.

Examples:
  highwater bench produce
  highwater bench produce --case bulk --config min.insync.replicas=2
  highwater bench end-to-end --rate 2000 --duration 1m -o json
  highwater bench consume orders
  highwater bench produce --bootstrap kafka-1:9093 --client-config client.properties")]
pub struct Bench {
    #[command(subcommand)]
    pub(crate) mode: Mode,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Mode {
    /// Write records, and measure the time until each is acked
    Produce(Options),
    /// Read a topic from its start to its end; without a TOPIC, fill a new one first
    Consume(Options),
    /// Write and read at once, and measure the time until a consumer has each record
    EndToEnd(Options),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Case {
    /// Batches of 512 KiB at full speed
    Bulk,
    /// Records of 100 bytes in batches of 16 KiB at full speed
    Small,
    /// 60 connections that wait for the ack of each record
    Single,
    /// 2,000 records of 1 KiB a second, each sent at once
    Latency,
    /// 1,000 connections and partitions, with 10 records a second each
    Many,
}

#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Use this existing topic, and keep it. The records that the command writes stay in it
    #[arg(conflicts_with_all = ["partitions", "replication_factor", "config"])]
    pub topic: Option<String>,
    /// Take the defaults of the other options from a standard case
    #[arg(long, value_enum, ignore_case = true)]
    pub case: Option<Case>,
    /// Records a second over all connections [default: full speed]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=1_000_000_000))]
    pub rate: Option<u64>,
    /// Length of the measurement, such as 30s or 5m [default: 10s; no limit with --records, or for consume]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub duration: Option<Duration>,
    /// Time under load before the measurement [default: 2s; none with --records, or for consume]
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with = "records")]
    pub warm_up: Option<Duration>,
    /// Stop after this many records, rounded up to whole batches
    #[arg(long, short = 'n', value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub records: Option<u64>,
    /// Connections of producers; each writes to one partition [default: one for each partition]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=100_000), help_heading = "Writing")]
    pub connections: Option<u32>,
    /// Requests that a connection sends before it waits for a response [default: 5]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1_000), help_heading = "Writing")]
    pub in_flight: Option<u32>,
    /// Records in each batch; a request carries one batch [default: 16, or 1 with --rate]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1_000_000), help_heading = "Writing")]
    pub batch_records: Option<u32>,
    /// Bytes in the value of each record [default: 1024]
    #[arg(long, value_name = "BYTES", help_heading = "Writing")]
    pub record_size: Option<u32>,
    /// The acks that a record needs [default: all]
    #[arg(
        long,
        value_enum,
        allow_hyphen_values = true,
        hide_possible_values = true,
        value_name = "0|1|all",
        help_heading = "Writing"
    )]
    pub acks: Option<Acks>,
    /// Partitions [default: 6]
    #[arg(long, value_name = "N", value_parser = value_parser!(i32).range(1..=100_000), help_heading = "The new topic")]
    pub partitions: Option<i32>,
    /// Replicas of each partition [default: 3, or the number of brokers if that is less]
    #[arg(long, value_name = "N", value_parser = value_parser!(i16).range(1..), help_heading = "The new topic")]
    pub replication_factor: Option<i16>,
    /// Set a topic config; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = name_and_value, help_heading = "The new topic")]
    pub config: Vec<(String, String)>,
}

fn duration(text: &str) -> Result<Duration, String> {
    let ms = if text == "0" { 0 } else { times::duration_ms(text)? };
    let duration = Duration::from_millis(ms.unsigned_abs());
    if duration > DURATION_MAX { Err("a run may last 365d at most".into()) } else { Ok(duration) }
}
