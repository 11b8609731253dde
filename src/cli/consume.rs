//! `highwater consume`: prints records.

use super::client::consumer::{Fetched, ReceivedRecord, Start, read_partition, start_offset};
use super::client::metadata::Metadata;
use super::cluster_access::ClusterAccess;
use super::output::{self, Format};
use super::record_bytes;
use clap::Args;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const TOPIC_DEADLINE: Duration = Duration::from_secs(10);

/// Print a topic's records, one a line, until Ctrl-C.
///
/// Without options it prints only new records. The records of one partition are in order, but those of different
/// partitions are mixed. The command commits no offsets.
///
/// A pipe or a file gets the bytes as they are stored. A terminal gets control characters escaped, and binary data as
/// hexadecimal digits. `-o json` adds the partition, the offset, the timestamp and the headers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater consume orders
  highwater consume orders --from-beginning --until-end | wc -l
  highwater consume orders --partition 3 --offset 120 --max 10 -o json")]
pub struct Consume {
    topic: String,
    /// Start at the first record of each partition
    #[arg(long, short = 'b', conflicts_with = "offset")]
    from_beginning: bool,
    /// Read only this partition
    #[arg(long, short = 'p')]
    partition: Option<usize>,
    /// Start at this offset; needs --partition
    #[arg(long, requires = "partition", value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    max: Option<u64>,
    /// Stop when all present records are printed
    #[arg(long, short = 'e')]
    until_end: bool,
    /// Print each record's key and this text before its value
    #[arg(long, short = 'k', value_name = "TEXT")]
    key_separator: Option<String>,
}

pub async fn run(consume: Consume, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let metadata = Metadata::open(access.bootstrap.clone(), access.settings.clone(), &consume.topic);
    let count = metadata.partitions(TOPIC_DEADLINE).await?;
    let partitions: Vec<usize> = match consume.partition {
        None => (0..count).collect(),
        Some(partition) if partition < count => vec![partition],
        Some(partition) => {
            anyhow::bail!("topic '{}' has partitions 0 to {}, not {partition}", consume.topic, count - 1)
        }
    };
    let start = match consume.offset {
        Some(offset) => Start::At(offset),
        None if consume.from_beginning => Start::Earliest,
        None => Start::Latest,
    };
    let (sender, mut fetched) = mpsc::channel::<Fetched>(16);
    let mut tasks = JoinSet::new();
    for partition in &partitions {
        let (metadata, partition, sender) = (metadata.clone(), *partition, sender.clone());
        tasks.spawn(async move {
            let offset = start_offset(&metadata, partition, start, TOPIC_DEADLINE).await?;
            read_partition(metadata, partition, offset, sender).await
        });
    }
    drop(sender);
    let mut unfinished: BTreeSet<usize> = partitions.into_iter().collect();
    let mut left = consume.max.unwrap_or(u64::MAX);
    let (mut out, is_terminal) = (output::many_lines(), io::stdout().is_terminal());
    while left > 0 && !unfinished.is_empty() {
        let fetched = tokio::select! {
            Some(fetched) = fetched.recv() => fetched,
            Some(ended) = tasks.join_next() => {
                ended??;
                continue;
            }
            // The channel also closes when the tasks fail, so end only after all their results are in.
            else => break,
        };
        for record in fetched.records.iter().take(usize::try_from(left).unwrap_or(usize::MAX)) {
            left -= 1;
            match format {
                Format::Json => {
                    writeln!(out, "{}", output::escaped_json(to_json(fetched.partition, record).to_string()))?
                }
                Format::Table => write_record(&mut out, record, consume.key_separator.as_deref(), is_terminal)?,
            }
        }
        out.flush()?;
        if consume.until_end && fetched.next >= fetched.last_stable {
            unfinished.remove(&fetched.partition);
        }
    }
    Ok(())
}

fn write_record(
    out: &mut impl Write,
    record: &ReceivedRecord,
    separator: Option<&str>,
    is_terminal: bool,
) -> io::Result<()> {
    let mut write = |bytes: Option<&[u8]>, end: &str| {
        match bytes {
            Some(bytes) if !is_terminal => out.write_all(bytes)?,
            _ => out.write_all(record_bytes::shown(bytes).as_bytes())?,
        }
        out.write_all(end.as_bytes())
    };
    if let Some(separator) = separator {
        write(record.key.as_deref(), separator)?;
    }
    write(record.value.as_deref(), "\n")
}

/// Returns a record as JSON. Keys and values that are not text become hexadecimal digits under another name.
fn to_json(partition: usize, record: &ReceivedRecord) -> Value {
    let mut object = json!({
        "partition": partition, "offset": record.offset, "timestamp_ms": record.timestamp_ms,
    });
    record_bytes::put(&mut object, "key", record.key.as_deref());
    record_bytes::put(&mut object, "value", record.value.as_deref());
    record_bytes::put_headers(&mut object, record.headers.iter().map(|(key, value)| (key.as_str(), value.as_deref())));
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_no_control_characters() {
        let (key, value) = (Some(b"\xff".as_slice().into()), Some("a\x1b[2J\n".into()));
        let record = ReceivedRecord { offset: 0, timestamp_ms: 0, key, value, headers: Vec::new() };
        let mut out = Vec::new();
        write_record(&mut out, &record, Some("\t"), true).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "0xff\ta\\u{1b}[2J\\n\n");
    }
}
