//! Shows the plan or the result of a recovery to a person. The worst news comes last, next to the prompt.

use crate::cells;
use crate::output::{self, Table};
use highwater_proto::admin::{PartitionVerdict, RecordsVerdict, RecoveryReport, RecoveryState};
use highwater_text::times;
use highwater_text::words::{counted, joined, named};
use std::collections::BTreeMap;

pub(super) fn lines(report: &RecoveryReport) -> Vec<String> {
    let contact = report.last_contact_ms.map(|at_ms| format!("{} UTC", times::shown(at_ms)));
    let mut lines = vec![
        format!("lost          {}", named("node", &report.lost)),
        format!("survivors     {}; node {} has the newest metadata", named("node", &report.survivors), report.source),
    ];
    if report.state() == RecoveryState::Running && report.recovered_at_ms.is_none() {
        lines.push(format!("under way     {}", report.step));
        return lines;
    }
    lines.push(format!("last contact  {}", output::or_unknown(contact)));
    if !report.topics.is_empty() {
        lines.push(String::new());
        lines.extend(table(report).lines());
    }
    lines.push(String::new());
    lines.extend(totals(report));
    lines.extend(report.warnings.iter().map(|warning| format!("warning: {warning}")));
    let at = report.recovered_at_ms.map(times::shown).unwrap_or_default();
    match report.state() {
        RecoveryState::Done => lines.push(format!("The cluster was recovered at {at} UTC.")),
        RecoveryState::Running => lines.push(format!("The recovery of {at} UTC is under way: {}.", report.step)),
        RecoveryState::Planned | RecoveryState::Unspecified => {}
    }
    lines
}

/// Partitions of a topic share a row if their verdicts name no offset.
fn table(report: &RecoveryReport) -> Table {
    let mut rows = BTreeMap::<_, Vec<i32>>::new();
    for topic in &report.topics {
        for partition in &topic.partitions {
            let key = (
                partition.verdict,
                &topic.name,
                partition.missing_from.map(|_| partition.partition),
                finding(partition),
            );
            rows.entry(key).or_default().push(partition.partition);
        }
    }
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "ACKNOWLEDGED RECORDS"]);
    for ((_, topic, _, finding), partitions) in rows {
        table.row(cells![topic, ranges(&partitions), finding]);
    }
    table
}

fn finding(partition: &PartitionVerdict) -> String {
    let from = partition.missing_from.unwrap_or_default();
    match partition.verdict() {
        RecordsVerdict::Complete => "complete".to_string(),
        RecordsVerdict::CompleteUntilLastContact => "complete up to the last contact".to_string(),
        RecordsVerdict::MayBeMissing | RecordsVerdict::Unspecified => format!("MAY BE MISSING from offset {from} on"),
        RecordsVerdict::Lost if from > 0 => format!("LOST from offset {from} on; the bucket has the earlier ones"),
        RecordsVerdict::Lost => "LOST: no replica has survived".to_string(),
    }
}

/// Returns a sentence for each verdict that some partition has.
fn totals(report: &RecoveryReport) -> Vec<String> {
    let meanings = [
        (RecordsVerdict::Complete, "Complete", "The lost nodes could acknowledge no record without a survivor."),
        (
            RecordsVerdict::CompleteUntilLastContact,
            "Complete up to the last contact",
            "Later records are missing if the lost nodes went on among themselves.",
        ),
        (
            RecordsVerdict::MayBeMissing,
            "May be missing",
            "The surviving replicas were behind, or may have lost writes.",
        ),
        (RecordsVerdict::Lost, "Lost", "All replicas were on the lost nodes."),
    ];
    let total = |(verdict, name, meaning): (RecordsVerdict, &str, &str)| {
        let count =
            report.topics.iter().flat_map(|topic| &topic.partitions).filter(|one| one.verdict() == verdict).count();
        (count > 0).then(|| format!("{name}: {}. {meaning}", counted(count as u64, "partition")))
    };
    meanings.into_iter().filter_map(total).collect()
}

/// Returns ascending numbers as "0-3,7".
fn ranges(numbers: &[i32]) -> String {
    let range = |run: &[i32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        single => joined(single, ""),
    };
    joined(numbers.chunk_by(|a, b| a + 1 == *b).map(range), ",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use RecordsVerdict::*;
    use highwater_proto::admin::TopicVerdicts;

    #[test]
    fn safe_partitions_share_a_row_and_losses_come_last() {
        let verdicts = [(Lost, Some(0)), (Complete, None), (Complete, None), (MayBeMissing, Some(7)), (Complete, None)];
        let partitions = (0..).zip(verdicts).map(|(partition, (verdict, missing_from))| PartitionVerdict {
            partition,
            verdict: verdict.into(),
            missing_from,
            ..Default::default()
        });
        let topics = vec![TopicVerdicts { name: "orders".into(), partitions: partitions.collect() }];
        let report = RecoveryReport { topics, ..Default::default() };
        let expected = [
            "TOPIC   PARTITIONS  ACKNOWLEDGED RECORDS",
            "orders  1-2,4       complete",
            "orders  3           MAY BE MISSING from offset 7 on",
            "orders  0           LOST: no replica has survived",
        ];
        assert_eq!(table(&report).lines(), expected);
        assert_eq!(totals(&report).len(), 3);
    }
}
