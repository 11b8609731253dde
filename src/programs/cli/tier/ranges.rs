//! Shows records by their partition and offsets.

use crate::cells;
use crate::output::Table;
use highwater_proto::admin::TierRange;

/// Returns words such as "0 to 99". The last offset is included.
pub(crate) fn offsets(start: i64, end: i64) -> String {
    format!("{start} to {}", end.saturating_sub(1))
}

/// Prints one table of all lists, unless they are empty. Each list comes with the words for its rows.
pub(crate) fn print(head: &'static str, lists: &[(&[TierRange], &str)]) -> anyhow::Result<()> {
    let mut table = Table::new(&["topic", "partition", "offsets", head]);
    for (ranges, words) in lists {
        for one in *ranges {
            table.row(cells![one.topic, one.partition, offsets(one.start, one.end), words]);
        }
    }
    if lists.iter().all(|(ranges, _)| ranges.is_empty()) { Ok(()) } else { table.print() }
}
