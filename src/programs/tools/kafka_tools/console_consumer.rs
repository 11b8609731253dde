//! `kafka-console-consumer`: prints the records of a topic.

mod layout;

use super::connection::{self, Bootstrap, PATIENCE};
use super::properties::{Properties, property};
use anyhow::{bail, ensure};
use clap::Args;
use highwater_cli::consume::in_group::GroupConsumer;
use highwater_cli::consume::printer::{Printer, Progress};
use highwater_cli::output;
use highwater_client::any_broker::AnyBroker;
use highwater_client::consumer::{Start, start_offsets};
use highwater_client::group::member::Member;
use highwater_client::metadata::Metadata;
use highwater_client::readers::Readers;
use highwater_security::client_settings::ClientSettings;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The settings of a file that would change the printed records or the commits.
const RELEVANT: [&str; 6] =
    ["auto.offset.reset", "enable.auto.commit", "group.id", "group.instance.id", "group.protocol", "isolation.level"];
const TOPIC_POLL_EVERY: Duration = Duration::from_millis(200);

/// Print the records of a topic
#[derive(Debug, Args)]
pub struct ConsoleConsumer {
    /// Kafka addresses of the brokers
    #[arg(long, value_name = "HOST:PORT,…")]
    bootstrap_server: Bootstrap,
    /// The topic; the command waits until it exists
    #[arg(long)]
    topic: String,
    /// Start at the first record, where the group has no offset
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Read in this consumer group, and commit offsets
    #[arg(long, conflicts_with = "partition")]
    group: Option<String>,
    /// Read only this partition
    #[arg(long)]
    partition: Option<usize>,
    /// Start at this offset, or at earliest or latest
    #[arg(long, requires = "partition", value_parser = offset)]
    offset: Option<Start>,
    /// Stop after this many records
    #[arg(long, value_name = "N")]
    max_messages: Option<u64>,
    /// Stop when no record has come for this long
    #[arg(long, value_name = "MS")]
    timeout_ms: Option<u32>,
    /// Only committed records are read, also without this flag
    #[arg(long, value_parser = ["read_committed"])]
    isolation_level: Option<String>,
    /// print.timestamp, print.partition, print.offset, print.headers, print.key, print.value, key.separator,
    /// headers.separator or null.literal
    #[arg(long, visible_alias = "formatter-property", value_name = "NAME=VALUE", value_parser = property)]
    property: Vec<(String, String)>,
    /// Only the default formatter is supported
    #[arg(long, value_name = "CLASS", value_parser = layout::FORMATTERS)]
    formatter: Option<String>,
    /// A setting of the client: group.id, auto.offset.reset, or one for TLS and the login
    #[arg(long, visible_alias = "command-property", value_name = "NAME=VALUE", value_parser = property)]
    consumer_property: Vec<(String, String)>,
    /// Properties file with the settings of the client
    #[arg(long = "consumer.config", visible_alias = "command-config", value_name = "FILE")]
    config: Option<PathBuf>,
}

fn offset(text: &str) -> Result<Start, &'static str> {
    match (text.to_lowercase().as_str(), text.parse::<i64>()) {
        ("earliest", _) => Ok(Start::Earliest),
        ("latest", _) => Ok(Start::Latest),
        (_, Ok(offset @ 0..)) => Ok(Start::At(offset)),
        _ => Err("give earliest, latest or a number from 0"),
    }
}

pub(crate) async fn run(flags: ConsoleConsumer) -> anyhow::Result<()> {
    let layout = layout::of(Properties::new(&flags.property))?;
    let (settings, mut client) = Properties::of_client(flags.config.as_deref(), &flags.consumer_property, &RELEVANT)?;
    let group = flags.group.clone().or(client.take("group.id")).filter(|_| flags.partition.is_none());
    let start = match (flags.offset, client.take_or("auto.offset.reset", "latest").as_str()) {
        (Some(offset), _) => offset,
        _ if flags.from_beginning => Start::Earliest,
        (None, "earliest") => Start::Earliest,
        (None, "latest") => Start::Latest,
        (None, other) => bail!("auto.offset.reset={other} is not supported; give earliest or latest"),
    };
    let commits = client.take_switch("enable.auto.commit", true)?;
    ensure!(commits || group.is_none(), "enable.auto.commit=false is not supported in a group");
    client.take_only("group.protocol", &["classic"])?;
    client.take_only("isolation.level", &["read_committed"])?;
    client.refuse_rest()?;

    let printer = Printer::with_layout(layout, flags.max_messages);
    let progress = printer.progress();
    let silence = || silence(progress.clone(), flags.timeout_ms.map(|ms| Duration::from_millis(ms.into())));
    let found = tokio::select! {
        found = find_topic(&flags, settings) => Some(found?),
        () = silence() => None,
    };
    match (found, group) {
        (None, _) => {}
        (Some((metadata, _)), Some(group)) => {
            let member = Member::new(&metadata, &group);
            GroupConsumer { member, metadata, printer, start, until_end: false }.run_until(silence()).await?;
        }
        (Some((metadata, partitions)), None) => tokio::select! {
            read = read(&metadata, &partitions, start, printer) => read?,
            () = silence() => {}
        },
    }
    output::note(&format!("Processed a total of {} messages", progress.borrow().records));
    Ok(())
}

/// Waits until the topic exists. Returns the partitions to read.
async fn find_topic(flags: &ConsoleConsumer, settings: ClientSettings) -> anyhow::Result<(Metadata, Vec<usize>)> {
    let (bootstrap, topic) = (flags.bootstrap_server.0.clone(), &flags.topic);
    let mut broker = AnyBroker::new(bootstrap.clone(), settings.clone(), PATIENCE);
    let mut polls = 0u32;
    while !connection::auto_create(&mut broker, topic).await? {
        // A topic that the broker creates is missing in the first responses too.
        if polls == 5 {
            output::note(&format!("waiting for topic '{topic}', which does not exist"));
        }
        polls = polls.saturating_add(1);
        sleep(TOPIC_POLL_EVERY).await;
    }
    let metadata = Metadata::open(bootstrap, settings, topic);
    let count = metadata.partitions(PATIENCE).await?;
    let Some(partition) = flags.partition else { return Ok((metadata, (0..count).collect())) };
    ensure!(partition < count, "topic '{topic}' has partitions 0 to {}, not {partition}", count - 1);
    Ok((metadata, vec![partition]))
}

async fn read(metadata: &Metadata, partitions: &[usize], start: Start, mut printer: Printer) -> anyhow::Result<()> {
    let mut readers = Readers::start(metadata, start_offsets(metadata, partitions, start, PATIENCE).await?);
    while !printer.is_done() {
        printer.print(&readers.next().await?).await?;
    }
    Ok(())
}

/// Resolves when no record has come for `limit`. A wait for a slow reader of the output does not count.
async fn silence(mut progress: watch::Receiver<Progress>, limit: Option<Duration>) {
    let Some(limit) = limit else { return std::future::pending().await };
    loop {
        match timeout(limit, progress.changed()).await {
            Err(_) if !progress.borrow().is_writing => return,
            Ok(Err(_)) => std::future::pending::<()>().await,
            _ => {}
        }
    }
}
