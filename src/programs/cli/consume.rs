//! `highwater consume`: prints records.

pub mod in_group;
mod in_share_group;
mod last;
pub mod printer;

use self::in_group::GroupConsumer;
use self::in_share_group::{Acknowledgement, ShareConsumer};
use self::printer::Printer;
use super::cluster_access::ClusterAccess;
use super::output::{self, Format};
use super::record_schemas::Decoder;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use highwater_client::consumer::{OutOfRange, Start, start_offsets};
use highwater_client::group::member::Member;
use highwater_client::metadata::Metadata;
use highwater_client::readers::Readers;
use highwater_client::share::member::ShareMember;
use highwater_platform::clock;
use highwater_text::times;
use std::collections::BTreeSet;
use std::time::Duration;

const TOPIC_DEADLINE: Duration = Duration::from_secs(10);

/// Print a topic's records, one a line, until Ctrl-C.
///
/// Without options it prints only new records. The records of one partition are in order, but those of different
/// partitions are mixed. Only with --group does the command commit offsets, and only with --share does it take
/// records from a queue.
///
/// A pipe or a file gets the bytes as they are stored. A terminal gets control characters escaped, and binary data as
/// hexadecimal digits. `-o json` adds the partition, the offset, the timestamp and the headers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater consume orders
  highwater consume orders --from-beginning --until-end | wc -l
  highwater consume orders --last 10 --decode
  highwater consume orders --since 15m --until-end
  highwater consume orders --group billing --from-beginning
  highwater consume jobs --share workers --max 1
  highwater consume orders --partition 3 --offset 120 --max 10 -o json")]
pub struct Consume {
    /// The topic to read
    topic: String,
    /// Start at the first record of each partition
    #[arg(long, short = 'b', conflicts_with = "offset")]
    from_beginning: bool,
    /// Start at a time such as 2026-11-21T19:00:00Z, or a duration ago, such as 15m
    #[arg(long, value_name = "TIME", value_parser = since, conflicts_with_all = ["from_beginning", "offset"])]
    since: Option<i64>,
    /// Start with the newest N records of all partitions together, the oldest first
    #[arg(long, value_name = "N", conflicts_with_all = ["from_beginning", "offset", "since"])]
    last: Option<u32>,
    /// Share the partitions with the other members of this consumer group, and commit offsets. --from-beginning and
    /// --since apply only where the group has no offset
    #[arg(long, short = 'g', value_parser = NonEmptyStringValueParser::new(), conflicts_with_all = ["partition", "offset", "last"])]
    group: Option<String>,
    /// Take records from this share group, and acknowledge each once it is printed. A new group starts at its config
    /// share.auto.offset.reset. --until-end stops after two seconds without a record
    #[arg(
        long,
        value_name = "GROUP",
        value_parser = NonEmptyStringValueParser::new(),
        conflicts_with_all = ["group", "partition", "offset", "last", "since"]
    )]
    share: Option<String>,
    /// How to acknowledge the printed records of --share; the default is accept
    #[arg(long, value_enum, requires = "share", conflicts_with_all = ["group", "partition", "offset", "last", "since"])]
    ack: Option<Acknowledgement>,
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
    /// Print keys and values that name a schema of the registry as JSON
    #[arg(long, short = 'd')]
    decode: bool,
}

pub async fn run(consume: Consume, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    if consume.share.is_some() && consume.from_beginning {
        anyhow::bail!(
            "the start of a share group is one of its configs; instead of --from-beginning, run: highwater group \
             config set GROUP share.auto.offset.reset=earliest"
        );
    }
    anyhow::ensure!(
        consume.key_separator.is_none() || format != Format::Json,
        "each line of JSON has the record's key; leave out --key-separator"
    );
    let metadata = Metadata::open(access.bootstrap.clone(), access.settings.clone(), &consume.topic);
    let count = metadata.partitions(TOPIC_DEADLINE).await?;
    let partitions: Vec<usize> = match consume.partition {
        None => (0..count).collect(),
        Some(partition) if partition < count => vec![partition],
        Some(partition) => {
            anyhow::bail!("topic '{}' has partitions 0 to {}, not {partition}", consume.topic, count - 1)
        }
    };
    let start = match (consume.offset, consume.since) {
        (Some(offset), _) => Start::At(offset),
        (None, Some(time_ms)) => Start::Time(time_ms),
        (None, None) if consume.from_beginning => Start::Earliest,
        (None, None) => Start::Latest,
    };
    let (mut printer, until_end) = (Printer::new(format, consume.key_separator, consume.max), consume.until_end);
    if consume.decode {
        printer.decoder = Some(Decoder::open(access, &consume.topic).await?);
    }
    if let Some(group) = &consume.group {
        return GroupConsumer { member: Member::new(&metadata, group), metadata, printer, start, until_end }
            .run()
            .await;
    }
    if let Some(group) = &consume.share {
        let (member, acknowledgement) = (ShareMember::new(&metadata, group), consume.ack.unwrap_or_default());
        return ShareConsumer { metadata, member, printer, acknowledgement, until_end }.run().await;
    }
    let starts = match consume.last {
        None => start_offsets(&metadata, &partitions, start, TOPIC_DEADLINE).await?,
        Some(count) => {
            let (records, ends) = last::find(&metadata, &partitions, usize::try_from(count)?).await?;
            for (partition, record) in records {
                printer.add(partition, &record).await?;
            }
            printer.flush().await?;
            if until_end {
                return Ok(());
            }
            ends
        }
    };
    let mut readers = Readers::start(&metadata, starts);
    let mut unfinished: BTreeSet<usize> = partitions.into_iter().collect();
    while !printer.is_done() && !unfinished.is_empty() {
        let fetched = match readers.next().await {
            Ok(fetched) => fetched,
            Err(error) => {
                let gone: OutOfRange = error.downcast()?;
                anyhow::ensure!(start != Start::At(gone.offset), gone);
                let offset = readers.skip_deleted(gone, TOPIC_DEADLINE).await?;
                output::note(&format!("warning: {gone}; going on at offset {offset}"));
                continue;
            }
        };
        printer.print(&fetched).await?;
        if until_end && fetched.next >= fetched.last_stable {
            unfinished.remove(&fetched.partition);
        }
    }
    Ok(())
}

/// Parses a time, or a duration before now. Returns milliseconds since 1970.
fn since(text: &str) -> Result<i64, String> {
    // A short number is a duration without its unit rather than a moment in January 1970.
    let is_short_number = text.len() < 12 && text.parse::<u64>().is_ok_and(|number| number > 0);
    let ago = times::duration_ms(text).ok().map(|ms| clock::wall_ms().saturating_sub(ms));
    let time_ms = ago.or_else(|| times::datetime_ms(text).ok().filter(|_| !is_short_number));
    // Negative times have other meanings in ListOffsets.
    time_ms.map(|ms| ms.max(0)).ok_or_else(|| {
        "give a duration such as 90s, 15m or 7d, a time such as 2026-11-21T19:00:00Z, or milliseconds since 1970".into()
    })
}
