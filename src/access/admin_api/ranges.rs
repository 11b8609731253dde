//! Names records by their partition and offsets.

use highwater_ids::Offset;
use highwater_proto::admin::TierRange;
use highwater_text::words::listed;
use std::ops::Range;

/// The most ranges in one list of a message.
pub const RANGES_MAX: usize = 10_000;

pub fn rows(topic: &str, partition: i32, ranges: impl IntoIterator<Item = Range<Offset>>) -> Vec<TierRange> {
    let row = |Range { start, end }: Range<Offset>| TierRange {
        topic: topic.to_string(),
        partition,
        start: start.0,
        end: end.0,
    };
    ranges.into_iter().take(RANGES_MAX).map(row).collect()
}

pub fn offsets(range: &TierRange) -> Range<Offset> {
    Offset(range.start)..Offset(range.end)
}

/// Returns words such as "offsets 0 to 99 of orders-3". The last offset is included.
pub fn in_words(ranges: &[TierRange]) -> String {
    let words = |one: &TierRange| {
        format!("offsets {} to {} of {}-{}", one.start, one.end.saturating_sub(1), one.topic, one.partition)
    };
    listed(ranges.iter().map(words))
}
