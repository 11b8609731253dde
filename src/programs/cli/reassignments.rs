//! Requests to move partitions, and the data that moves still have to copy. `topic reassign` and `broker remove` share
//! them.

use super::cluster_access::{ReassignmentsClient, call_error};
use highwater_proto::admin::{AlterReassignmentsRequest, Reassignment, ReassignmentChange};
use highwater_text::amounts;
use highwater_text::words::listed;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The data that moves still have to copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemainingData {
    pub bytes_total: i64,
    pub bytes_left: i64,
    pub records_left: i64,
    /// Number of moves whose leader did not report its progress.
    pub unknown: usize,
}

impl RemainingData {
    pub(crate) fn of(moves: &[Reassignment]) -> RemainingData {
        let mut left = RemainingData::default();
        for r in moves {
            left.bytes_total += r.bytes_total.unwrap_or(0);
            left.bytes_left += r.bytes_left.unwrap_or(0);
            left.records_left += r.records_left.unwrap_or(0);
            left.unknown += usize::from(r.bytes_left.is_none());
        }
        left
    }
}

impl fmt::Display for RemainingData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |n: i64| amounts::thousands(u64::try_from(n).unwrap_or(0));
        write!(
            f,
            "{} of {} bytes and {} records to copy",
            number(self.bytes_left),
            number(self.bytes_total),
            number(self.records_left)
        )?;
        if self.unknown > 0 {
            write!(f, " ({} leaders did not report; see `highwater doctor`)", self.unknown)?;
        }
        Ok(())
    }
}

/// Returns a warning for each reason why some of the moves stand still.
pub(crate) fn obstacles(moves: &[Reassignment]) -> BTreeSet<String> {
    let mut partitions = BTreeMap::<&str, Vec<String>>::new();
    for moving in moves {
        if let Some(obstacle) = &moving.obstacle {
            partitions.entry(obstacle).or_default().push(format!("{}-{}", moving.topic, moving.partition));
        }
    }
    partitions.into_iter().map(|(why, names)| format!("warning: {} cannot move: {why}", listed(names))).collect()
}

pub(crate) fn change(topic: &str, partition: i32, replicas: Vec<i32>) -> ReassignmentChange {
    ReassignmentChange { topic: topic.to_string(), partition, replicas }
}

/// Submits all changes. Then fails with every refusal, if there were any.
pub(crate) async fn alter(client: &mut ReassignmentsClient, changes: Vec<ReassignmentChange>) -> anyhow::Result<()> {
    let request = AlterReassignmentsRequest { changes };
    let results = client.alter(request).await.map_err(call_error)?.into_inner().results;
    let refused: Vec<String> = results
        .into_iter()
        .filter_map(|result| Some(format!("{}-{}: {}", result.topic, result.partition, result.refused?)))
        .collect();
    anyhow::ensure!(refused.is_empty(), "{}", refused.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_data_is_described_in_words() {
        let r = Reassignment {
            bytes_total: Some(2_000_000),
            bytes_left: Some(1_500),
            records_left: Some(7),
            ..Reassignment::default()
        };
        let text = RemainingData::of(&[r, Reassignment::default()]).to_string();
        assert_eq!(
            text,
            "1,500 of 2,000,000 bytes and 7 records to copy (1 leaders did not report; see `highwater doctor`)"
        );
    }
}
