//! Formats a group's lag for `group` and `top`.

use highwater_proto::admin::{GroupLag, GroupSummary};
use highwater_text::amounts;

const UNKNOWN: &str = "unknown";

/// Returns the table cells for the records and for the age. `number` formats the records.
pub fn cells(group: &GroupSummary, number: impl Fn(i64) -> String) -> [String; 2] {
    let is_partial = group.lag_unknown_partitions > 0;
    match &group.lag {
        None => [if is_partial { UNKNOWN } else { "-" }; 2].map(String::from),
        Some(lag) => [
            format!("{}{}", if is_partial { "at least " } else { "" }, number(lag.records)),
            age(lag).unwrap_or_else(|| UNKNOWN.to_string()),
        ],
    }
}

/// Returns the age of the oldest record that waits, if it is known.
pub(crate) fn age(lag: &GroupLag) -> Option<String> {
    (!lag.age_unknown).then(|| amounts::duration(lag.age_ms))
}
