//! `kafka-console-producer`: lines from standard input become records.

use super::connection::{self, Bootstrap, PATIENCE};
use super::properties::{Properties, property};
use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use highwater_cli::produce::{BATCH_DEADLINE, LINE_BYTES_MAX, read_lines, text_line};
use highwater_client::any_broker::AnyBroker;
use highwater_client::metadata::Metadata;
use highwater_client::producer::{Acks, Options, Producer, RecordToSend};
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::mpsc;

/// The settings of a file that would change the records or their acks.
const RELEVANT: [&str; 5] =
    ["acks", "compression.type", "interceptor.classes", "partitioner.class", "transactional.id"];
/// How long a topic may take to appear after the broker was asked to create it.
const TOPIC_DEADLINE: Duration = Duration::from_secs(20);

/// Write lines from standard input to a topic
#[derive(Debug, Args)]
pub struct ConsoleProducer {
    /// Kafka addresses of the brokers
    #[arg(long, visible_alias = "broker-list", value_name = "HOST:PORT,…")]
    bootstrap_server: Bootstrap,
    /// The topic; the broker creates it if auto.create.topics.enable is on
    #[arg(long)]
    topic: String,
    /// parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, headers.key.separator,
    /// null.marker or ignore.error
    #[arg(long, visible_alias = "reader-property", value_name = "NAME=VALUE", value_parser = property)]
    property: Vec<(String, String)>,
    /// A setting of the client: acks, or one for TLS and the login
    #[arg(long, visible_alias = "command-property", value_name = "NAME=VALUE", value_parser = property)]
    producer_property: Vec<(String, String)>,
    /// Properties file with the settings of the client
    #[arg(long = "producer.config", visible_alias = "command-config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The acks that a record needs [default: all]
    #[arg(long, value_enum, allow_hyphen_values = true)]
    request_required_acks: Option<Acks>,
}

pub(crate) async fn run(flags: ConsoleProducer) -> anyhow::Result<()> {
    let format = LineFormat::of(Properties::new(&flags.property))?;
    let (settings, mut client) = Properties::of_client(flags.config.as_deref(), &flags.producer_property, &RELEVANT)?;
    let acks = Acks::from_str(&client.take_or("acks", "all"), true).map_err(|_| anyhow!("acks must be 0, 1 or all"))?;
    client.take_only("compression.type", &["none"])?;
    client.refuse_rest()?;

    let bootstrap = flags.bootstrap_server.0;
    connection::auto_create(&mut AnyBroker::new(bootstrap.clone(), settings.clone(), PATIENCE), &flags.topic).await?;
    let metadata = Metadata::open(bootstrap, settings, &flags.topic);
    let partitions = metadata.partitions(TOPIC_DEADLINE).await?;
    let acks = flags.request_required_acks.unwrap_or(acks);
    let options = Options { acks, linger: Duration::ZERO, deadline: Some(BATCH_DEADLINE) };
    let (acked, _) = mpsc::channel(1);
    let mut producer = Producer::start(&metadata, partitions, options, acked).await?;
    let sent = send_lines(&mut producer, &format).await;
    producer.finish().await?;
    sent
}

async fn send_lines(producer: &mut Producer, format: &LineFormat) -> anyhow::Result<()> {
    let mut lines = read_lines(LINE_BYTES_MAX);
    for number in 1u64.. {
        let Some(line) = lines.recv().await else { break };
        let line = line.and_then(|line| text_line(line, number == 1)).with_context(|| format!("line {number}"))?;
        let record = format.record(line.into()).map_err(|what| anyhow!("No {what} found on line number {number}"))?;
        if !producer.send(record).await {
            break;
        }
    }
    Ok(())
}

/// A line is `HEADERS<delimiter>KEY<separator>VALUE`, of which the first two parts are optional.
struct LineFormat {
    key_separator: Option<String>,
    headers_delimiter: Option<String>,
    headers_separator: String,
    header_key_separator: String,
    null_marker: Option<String>,
    /// Whether a line may lack a separator.
    is_lenient: bool,
}

impl LineFormat {
    fn of(mut properties: Properties) -> anyhow::Result<LineFormat> {
        let has_key = properties.take_switch("parse.key", false)?;
        let has_headers = properties.take_switch("parse.headers", false)?;
        let mut separator = |name: &str, default: &str| {
            let value = properties.take_or(name, default);
            ensure!(!value.is_empty(), "{name} must not be empty");
            Ok(value)
        };
        let format = LineFormat {
            key_separator: has_key.then_some(separator("key.separator", "\t")?),
            headers_delimiter: has_headers.then_some(separator("headers.delimiter", "\t")?),
            headers_separator: separator("headers.separator", ",")?,
            header_key_separator: separator("headers.key.separator", ":")?,
            null_marker: properties.take("null.marker"),
            is_lenient: properties.take_switch("ignore.error", false)?,
        };
        properties.refuse_rest()?;
        Ok(format)
    }

    /// The error names the missing separator.
    fn record(&self, mut line: Bytes) -> Result<RecordToSend, &'static str> {
        let mut part = |separator: &Option<String>, name| match separator.as_deref().map(|text| cut(&mut line, text)) {
            Some(None) if !self.is_lenient => Err(name),
            found => Ok(found.flatten().and_then(|bytes| self.unless_null(bytes))),
        };
        let mut unread = part(&self.headers_delimiter, "headers delimiter")?;
        let key = part(&self.key_separator, "key separator")?;
        let mut headers = Vec::new();
        while let Some(mut rest) = unread.take() {
            let mut header = cut(&mut rest, &self.headers_separator).unwrap_or_else(|| std::mem::take(&mut rest));
            unread = Some(rest).filter(|rest| !rest.is_empty());
            headers.push(match cut(&mut header, &self.header_key_separator) {
                Some(name) => (name, self.unless_null(header)),
                None if self.is_lenient => (header, None),
                None => return Err("header key separator"),
            });
        }
        Ok(RecordToSend { key, value: self.unless_null(line), headers, ..RecordToSend::default() })
    }

    fn unless_null(&self, bytes: Bytes) -> Option<Bytes> {
        Some(bytes).filter(|bytes| self.null_marker.as_ref().is_none_or(|marker| marker.as_bytes() != &bytes[..]))
    }
}

/// Returns the bytes before the first separator, and leaves those behind it.
fn cut(bytes: &mut Bytes, separator: &str) -> Option<Bytes> {
    let at = bytes.windows(separator.len()).position(|window| window == separator.as_bytes())?;
    Some(bytes.split_to(at + separator.len()).slice(..at))
}
