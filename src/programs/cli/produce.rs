//! `highwater produce`: lines from standard input become records.

use super::cluster_access::ClusterAccess;
use super::output::{self, Format};
use super::record_json;
use super::record_schemas::Encoder;
use super::schedules;
use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::Args;
use highwater_client::metadata::Metadata;
use highwater_client::producer::{Acks, Options, Producer, RecordToSend};
use highwater_platform::clock;
use highwater_records::due::{DELIVER_AFTER, DELIVER_AT};
use highwater_schema::framing::Part;
use highwater_text::times;
use serde_json::json;
use std::io::{self, BufRead, Read};
use std::time::Duration;
use tokio::sync::mpsc;

const TOPIC_DEADLINE: Duration = Duration::from_secs(10);
pub const BATCH_DEADLINE: Duration = Duration::from_secs(120);
/// A failover is over long before this.
const NOTE_WAIT_AFTER: Duration = Duration::from_secs(5);
/// Brokers refuse larger batches by default.
pub const LINE_BYTES_MAX: usize = 1 << 20;
/// JSON takes up to six bytes for each byte of a record, which may have been compressed in its topic.
const JSON_LINE_BYTES_MAX: usize = 64 << 20;

/// Write lines from standard input to a topic.
///
/// Each line becomes the value of a record. A record with a key goes to the partition that Kafka's own clients would
/// choose. Records without keys go to all partitions in turn. With --acks all, which is the default, each record is
/// written once and in order, even if a leader dies meanwhile. Exit code 0 means that all lines are acked.
///
/// Lines end with LF or CRLF. A byte order mark at the start of the input is dropped.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  echo 'a book' | highwater produce orders
  printf 'alice:a book\\nbob:a pen\\n' | highwater produce orders --key-separator :
  echo '{\"id\": 1, \"item\": \"a book\"}' | highwater produce orders --subject orders-value
  echo 'send a reminder' | highwater produce jobs.later --delay 10m
  seq 1 100000 | highwater produce numbers --acks 1
  highwater consume orders --from-beginning --until-end -o json | highwater produce copy --json")]
pub struct Produce {
    /// The topic to write to
    topic: String,
    /// Split each line at this text into key and value; blank lines are skipped
    #[arg(long, short = 'k', value_name = "TEXT")]
    key_separator: Option<String>,
    /// Remove only the LF that ends each line; keep a CR before it, and a byte order mark
    #[arg(long)]
    raw: bool,
    /// Read lines as `consume -o json` prints them: with key, value, headers and timestamp
    #[arg(long, conflicts_with_all = ["key_separator", "raw"])]
    json: bool,
    /// Write each record to the partition that its line of JSON names
    #[arg(long, requires = "json")]
    keep_partitions: bool,
    /// The acks that a record needs
    #[arg(long, value_enum, default_value = "all", allow_hyphen_values = true)]
    acks: Acks,
    /// Take each value as JSON, and write it in the format of this subject's latest schema; blank lines are skipped
    #[arg(long, short = 's', value_name = "NAME", conflicts_with = "raw")]
    subject: Option<String>,
    /// The same for each key; needs --key-separator or --json
    #[arg(long, value_name = "NAME", conflicts_with = "raw")]
    key_subject: Option<String>,
    /// The Protobuf message of the values [default: the first of the schema]
    #[arg(long, value_name = "NAME", requires = "subject")]
    message: Option<String>,
    /// Deliver the records after this time, such as 90s, 10m or 7d; the topic must be a schedule topic
    #[arg(long, value_name = "DURATION", value_parser = times::duration_ms)]
    delay: Option<i64>,
    /// Deliver the records at this time, such as 2027-01-04T09:00:00Z; the topic must be a schedule topic
    #[arg(long, value_name = "TIME", value_parser = schedules::due_time_ms, conflicts_with = "delay")]
    at: Option<i64>,
}

impl Produce {
    async fn encoders(&self, access: &ClusterAccess) -> anyhow::Result<Vec<Encoder>> {
        let has_keys = self.json || self.key_separator.as_ref().is_some_and(|separator| !separator.is_empty());
        ensure!(self.key_subject.is_none() || has_keys, "--key-subject needs --key-separator or --json");
        let mut encoders = Vec::new();
        for (part, subject, message) in
            [(Part::Key, &self.key_subject, None), (Part::Value, &self.subject, self.message.clone())]
        {
            if let Some(subject) = subject {
                encoders.push(Encoder::open(access, part, subject, message).await?);
            }
        }
        Ok(encoders)
    }

    /// Returns the record of a line, or `None` for a blank line that is skipped.
    fn parse(&self, line: Vec<u8>, partitions: usize, encoders: &[Encoder]) -> anyhow::Result<Option<RecordToSend>> {
        let (parts, partitions) =
            (Vec::from_iter(encoders.iter().map(|encoder| encoder.part)), self.keep_partitions.then_some(partitions));
        let mut parsed = match self.json {
            _ if !parts.is_empty() && line.trim_ascii().is_empty() => None,
            true if parts.is_empty() => json_record(&line, partitions)?,
            true => json_record(record_json::quote_decoded(&line, &parts)?.as_bytes(), partitions)?,
            false => record(line, self.key_separator.as_deref())?,
        };
        if let Some(record) = &mut parsed {
            encoders.iter().try_for_each(|encoder| encoder.encode(record))?;
            let due = match (self.delay, record.timestamp_ms) {
                (Some(ms), None) => Some((DELIVER_AFTER, ms)),
                // The delay counts from now, and not from the timestamp that a line of JSON has.
                (Some(ms), Some(_)) => Some((DELIVER_AT, clock::wall_ms().saturating_add(ms))),
                (None, _) => self.at.map(|ms| (DELIVER_AT, ms)),
            };
            record.headers.extend(due.map(|(name, ms)| (Bytes::from(name), Some(Bytes::from(ms.to_string())))));
        }
        Ok(parsed)
    }
}

pub async fn run(produce: Produce, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let encoders = produce.encoders(access).await?;
    let metadata = Metadata::open(access.bootstrap.clone(), access.settings.clone(), &produce.topic);
    let partitions = metadata.partitions(TOPIC_DEADLINE).await?;
    if produce.delay.or(produce.at).is_some() {
        schedules::check_is_schedule(access, &produce.topic).await?;
    }
    let options = Options { acks: produce.acks, linger: Duration::ZERO, deadline: Some(BATCH_DEADLINE) };
    let (acked, _) = mpsc::channel(1);
    let mut producer = Producer::start(&metadata, partitions, options, acked).await?;
    let mut lines = read_lines(if produce.json { JSON_LINE_BYTES_MAX } else { LINE_BYTES_MAX });
    let mut number = 0u64;
    let mut refused = None;
    while let Some(line) = lines.recv().await {
        number += 1;
        let line = line.and_then(|line| if produce.raw { Ok(line) } else { text_line(line, number == 1) });
        match line.and_then(|line| produce.parse(line, partitions, &encoders)) {
            Ok(None) => {}
            Ok(Some(record)) => {
                if !noting_a_long_wait(producer.send(record)).await {
                    break;
                }
            }
            Err(error) => {
                refused = Some(error.context(format!("line {number}")));
                break;
            }
        }
    }
    let written = noting_a_long_wait(producer.finish()).await?;
    let records = highwater_text::words::counted(written, "record");
    match format {
        Format::Json => output::json_line(&json!({"topic": produce.topic, "acked": written}))?,
        Format::Table if produce.acks == Acks::None => {
            output::note(&format!("{records} sent to {}; with --acks 0 no broker confirms them", produce.topic));
        }
        Format::Table => output::note(&format!("{records} written to {}", produce.topic)),
    }
    refused.map_or(Ok(()), Err)
}

/// Awaits the producer, and tells the user if the brokers keep it waiting.
async fn noting_a_long_wait<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    if let Ok(done) = tokio::time::timeout(NOTE_WAIT_AFTER, &mut work).await {
        return done;
    }
    output::note(&format!(
        "waiting for the brokers' acks, for up to {BATCH_DEADLINE:?}; `highwater doctor` finds nodes that are down"
    ));
    work.await
}

/// Reads lines on a thread of its own, because a read from a terminal cannot be cancelled.
#[allow(clippy::disallowed_methods, reason = "the command line stands outside a node")]
pub fn read_lines(bytes_max: usize) -> mpsc::Receiver<anyhow::Result<Vec<u8>>> {
    const AHEAD: usize = 16;
    let (sender, receiver) = mpsc::channel(AHEAD);
    std::thread::spawn(move || {
        let mut input = io::stdin().lock();
        while let Some(line) = next_line(&mut input, bytes_max).transpose() {
            let failed = line.is_err();
            if sender.blocking_send(line).is_err() || failed {
                return;
            }
        }
    });
    receiver
}

fn next_line(input: &mut impl BufRead, bytes_max: usize) -> anyhow::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let bound = u64::try_from(bytes_max + 1)?;
    if input.take(bound).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    } else if line.len() > bytes_max {
        anyhow::bail!("is longer than {bytes_max} bytes");
    }
    Ok(Some(line))
}

/// Removes the bytes that editors on Windows put around the text of a line.
pub fn text_line(mut line: Vec<u8>, is_first: bool) -> anyhow::Result<Vec<u8>> {
    if is_first {
        ensure!(
            !line.starts_with(b"\xff\xfe") && !line.starts_with(b"\xfe\xff"),
            "begins like UTF-16 text; convert the input with `iconv -f UTF-16 -t UTF-8`, or give --raw for binary data"
        );
        if let Some(text) = line.strip_prefix("\u{feff}".as_bytes()) {
            line = text.to_vec();
        }
    }
    line.pop_if(|last| *last == b'\r');
    if is_first && line.contains(&b'\r') {
        output::note(r"warning: line 1 contains a CR, which ends no line here; to split at it, use `tr '\r' '\n'`");
    }
    Ok(line)
}

/// Returns the record of a line; `None` for a blank line that would need a key.
fn record(line: Vec<u8>, separator: Option<&str>) -> anyhow::Result<Option<RecordToSend>> {
    let Some(separator) = separator.filter(|separator| !separator.is_empty()) else {
        return Ok(Some(RecordToSend::new(None, Bytes::from(line))));
    };
    let at = line.windows(separator.len()).position(|window| window == separator.as_bytes());
    if at.is_none() && line.trim_ascii().is_empty() {
        return Ok(None);
    }
    let at = at.ok_or_else(|| anyhow::anyhow!("does not contain the key separator '{separator}'"))?;
    let line = Bytes::from(line);
    Ok(Some(RecordToSend::new(Some(line.slice(..at)), line.slice(at + separator.len()..))))
}

/// Returns the record of a line of JSON; `None` for a blank line. The record keeps its partition only if the topic's
/// number of partitions is given.
fn json_record(line: &[u8], partitions: Option<usize>) -> anyhow::Result<Option<RecordToSend>> {
    if line.trim_ascii().is_empty() {
        return Ok(None);
    }
    let record = record_json::read(line)?;
    let Some(count) = partitions else { return Ok(Some(RecordToSend { partition: None, ..record })) };
    let partition = record.partition.context("has no `partition`, which --keep-partitions needs")?;
    ensure!(
        partition < count,
        "names partition {partition}, but the topic has only {count}; see `highwater topic grow`"
    );
    Ok(Some(record))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_splits_at_the_first_separator() {
        let split = record(b"alice::a::b".to_vec(), Some("::")).unwrap().unwrap();
        assert_eq!((split.key.as_deref(), &split.value.as_ref().unwrap()[..]), (Some(&b"alice"[..]), &b"a::b"[..]));
        let whole = record(b"alice:a".to_vec(), None).unwrap().unwrap();
        assert_eq!((whole.key, &whole.value.unwrap()[..]), (None, &b"alice:a"[..]));
        assert!(record(b"alice".to_vec(), Some(":")).unwrap_err().to_string().contains("':'"));
    }

    #[test]
    fn lines_are_bounded_and_the_last_needs_no_end() {
        let mut input = &b"one\n\ntwo"[..];
        let lines: Vec<_> = std::iter::from_fn(|| next_line(&mut input, 3).unwrap()).collect();
        assert_eq!(lines, [b"one".to_vec(), b"".to_vec(), b"two".to_vec()]);
        let long = vec![b'x'; LINE_BYTES_MAX + 2];
        assert!(next_line(&mut &long[..], LINE_BYTES_MAX).is_err());
    }
}
