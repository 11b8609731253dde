//! Finds the newest records of a topic. Offsets alone cannot count them, because markers, aborted records and
//! compaction leave gaps.

use futures::{StreamExt, stream};
use highwater_client::consumer::{ReceivedRecord, Start, start_offset};
use highwater_client::group::member::Positions;
use highwater_client::metadata::Metadata;
use highwater_client::readers::Readers;
use std::collections::VecDeque;
use std::time::Duration;

const OFFSET_DEADLINE: Duration = Duration::from_secs(10);
const PARTITIONS_AT_ONCE: usize = 4;
/// The most memory for the records of one partition, and for those of the result.
const HELD_BYTES_MAX: usize = 256 << 20;

/// Records with their partitions, the oldest first.
type Newest = VecDeque<(usize, ReceivedRecord)>;

/// Returns the newest `count` records of all `partitions` together, and the offsets at which later records begin.
pub(crate) async fn find(
    metadata: &Metadata,
    partitions: &[usize],
    count: usize,
) -> anyhow::Result<(Newest, Positions)> {
    let each = partitions.iter().map(|&partition| of_partition(metadata, partition, count));
    let mut each = stream::iter(each).buffered(PARTITIONS_AT_ONCE);
    let (mut newest, mut ends) = (Newest::new(), Vec::new());
    while let Some(found) = each.next().await {
        let (records, end) = found?;
        newest = merge(newest, records, count);
        check_size(bytes_of(&newest))?;
        ends.push(end);
    }
    Ok((newest, partitions.iter().copied().zip(ends).collect()))
}

/// Reads ever longer ranges back from the partition's end, until they hold `count` records.
async fn of_partition(metadata: &Metadata, partition: usize, count: usize) -> anyhow::Result<(Newest, i64)> {
    let end = start_offset(metadata, partition, Start::Latest, OFFSET_DEADLINE).await?;
    let mut log_start = start_offset(metadata, partition, Start::Earliest, OFFSET_DEADLINE).await?;
    let (mut found, mut until, mut span) = (Newest::new(), end, i64::try_from(count)?);
    while found.len() < count && until > log_start {
        let from = until.saturating_sub(span).max(log_start);
        let mut readers = Readers::start(metadata, [(partition, from)]);
        let (mut older, mut next, mut bytes) = (Newest::new(), from, bytes_of(&found));
        while next < until {
            let fetched = match readers.next().await {
                Ok(fetched) => fetched,
                Err(error) => {
                    log_start = readers.skip_deleted(error.downcast()?, OFFSET_DEADLINE).await?;
                    next = log_start;
                    continue;
                }
            };
            next = fetched.next;
            for record in fetched.records.into_iter().filter(|record| record.offset < until) {
                bytes += size(&record);
                older.push_back((partition, record));
                if older.len() + found.len() > count {
                    bytes -= older.pop_front().map_or(0, |(_, record)| size(&record));
                }
            }
            check_size(bytes)?;
        }
        older.append(&mut found);
        (found, until, span) = (older, from, span.saturating_mul(2));
    }
    Ok((found, end))
}

/// Keeps the newest `count` records by timestamp. Each partition keeps the order of its offsets.
fn merge(mut one: Newest, mut other: Newest, count: usize) -> Newest {
    let newest_ms = |records: &Newest| records.back().map(|(_, record)| record.timestamp_ms);
    let mut merged = Newest::new();
    while merged.len() < count {
        let next = if newest_ms(&one) > newest_ms(&other) { one.pop_back() } else { other.pop_back() };
        let Some(next) = next else { break };
        merged.push_front(next);
    }
    merged
}

fn size(record: &ReceivedRecord) -> usize {
    let headers = record.headers.iter().flat_map(|(key, value)| [Some(key), value.as_ref()]);
    let fields = [record.key.as_ref(), record.value.as_ref()].into_iter().chain(headers);
    fields.flatten().map(|bytes| bytes.len()).sum::<usize>() + size_of::<ReceivedRecord>()
}

fn bytes_of(records: &Newest) -> usize {
    records.iter().map(|(_, record)| size(record)).sum()
}

fn check_size(bytes: usize) -> anyhow::Result<()> {
    let mib = HELD_BYTES_MAX >> 20;
    anyhow::ensure!(
        bytes <= HELD_BYTES_MAX,
        "the last records take more than {mib} MiB; ask for fewer, or use --since"
    );
    Ok(())
}
