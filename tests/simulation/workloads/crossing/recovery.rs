//! Loses a majority of the voters under load, recovers the cluster, and keeps the promises that the verdicts leave.

use super::ledger::{Arrivals, number_of};
use super::rollback::begins_older;
use super::setup::{Crossing, DEAD_LETTERS, QUEUE, STEP_MAX};
use super::shift::{Shift, group_starts};
use crate::machine;
use crate::run::within;
use crate::workloads::hold;
use crate::workloads::recovery::{Disaster, open_lost_partitions, recover, voters_of};
use crate::{checks, inside, report};
use chaos_checker::chance::Random;
use highwater_ids::Offset;
use highwater_metadata::group_partition::{OFFSETS_TOPIC, partition_for};
use highwater_proto::admin::{PartitionVerdict, RecordsVerdict, RecoveryReport};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Two records that arrive so far apart belong to different steps of a schedule.
const STEP_GAP: Duration = Duration::from_millis(500);

pub async fn lose_and_recover(crossing: &Rc<Crossing>, chance: &mut Random) {
    let cluster = &crossing.run.cluster;
    checks::agreement(cluster).await;
    let (cluster_id, voters) = within(STEP_MAX, "the voters did not settle", async || voters_of(cluster).await).await;
    let disaster = Rc::new(Disaster::choose(cluster, cluster_id, &voters, false, chance));
    let watch = tokio::task::spawn_local(disaster.clone().watch_blank_nodes());
    let (shift, lost) = (Shift::start(crossing, cluster), disaster.lost_ids());
    let client = shift.client("recoverer");
    client.pause(1_000, 5_000).await;
    let (starts, struck_at) = (group_starts(&client).await, machine::now());
    disaster.strike(chance).await;
    shift.break_off().await;

    let (report, ()) = futures::join!(recover(client, &disaster.survivors, &lost, ""), disaster.disturb(chance));
    disaster.bring_back(chance).await;
    checks::ready(cluster).await;
    open_lost_partitions(&disaster.survivors[0], &report).await;
    hold::release(&disaster.survivors[0]).await;
    watch.abort();
    report::count("queues recovered", 1);

    let mut arrivals = shift.arrivals.take();
    arrivals.retain(|_, (_, at)| *at < struck_at);
    (0..crossing.features.partitions).for_each(|at| judge_records(crossing, &report, at, &arrivals, struck_at));
    let (offsets, mut ledger) = (verdicts(&report, OFFSETS_TOPIC), crossing.ledger.borrow_mut());
    let has_progress = is_whole(&offsets[partition_for(QUEUE, offsets.len() as i32) as usize]);
    ledger.finished_ends = starts;
    ledger.finished_ends.retain(|at, _| has_progress && is_whole(&verdicts(&report, QUEUE)[*at as usize]));
    // Groups go back to the stored high watermark of such a log, because a later leader may have replaced its tail.
    for verdict in verdicts(&report, QUEUE).iter().filter(|it| it.verdict() != RecordsVerdict::Complete) {
        if inside::has_missed_an_epoch(disaster.survivors[0].host, QUEUE, verdict.partition, Offset(verdict.end))
            && ledger.finished_ends.remove(&verdict.partition).is_some()
        {
            report::excuse("a recovered log has missed an epoch");
        }
    }
    // Release 0.5 stores no receipts for the letters that wait for their upload.
    let has_backup = crossing.features.has_tiered_letters && !begins_older(&crossing.run.plan);
    if !is_whole(&verdicts(&report, DEAD_LETTERS)[0]) && !has_backup {
        ledger.deliveries_before_lost_letters = ledger.deliveries.len();
    }
}

/// Decides which records of a partition the queue must still get. `arrivals` are from before the disaster.
fn judge_records(
    crossing: &Crossing,
    report: &RecoveryReport,
    partition: i32,
    arrivals: &Arrivals,
    struck_at: Duration,
) {
    let [entrance, queue] = [crossing.entrance(), QUEUE].map(|topic| &verdicts(report, topic)[partition as usize]);
    let is_promised = |verdict, offset: i64| is_whole(verdict) || offset < verdict.missing_from();
    let (own, mut ledger) = (arrivals.range((partition, 0)..(partition + 1, 0)), crossing.ledger.borrow_mut());
    ledger.kept.extend(own.clone().map(|(at, (value, _))| (*at, *value)));
    ledger.kept.retain(|(of, offset), _| *of != partition || is_promised(queue, *offset));
    let kept = BTreeSet::from_iter(ledger.kept.values().map(|value| number_of(*value)));
    // The next step of a schedule stores that the one before is done.
    let last_at = own.clone().map(|(_, (_, at))| *at).max().unwrap_or_default();
    let is_settled = |at: &Duration| is_whole(entrance) && *at + STEP_GAP < last_at;
    let settled = BTreeSet::from_iter(own.filter(|(_, (_, at))| is_settled(at)).map(|(_, (it, _))| number_of(*it)));
    // A schedule topic keeps a delivered record until the bucket has the queue's copy.
    let is_refilled = crossing.features.is_tiered && !begins_older(&crossing.run.plan);
    for (number, sent) in ledger.records.iter_mut().enumerate().filter(|(_, sent)| sent.partition == partition) {
        let has_entered = sent.ack.is_some_and(|(offset, at)| at < struck_at && is_promised(entrance, offset));
        let is_owed = kept.contains(&number) || (sent.is_owed && has_entered && (is_whole(queue) || is_refilled));
        report::count("acknowledged records that a recovery may lose", usize::from(sent.is_owed && !is_owed));
        sent.is_owed = is_owed;
        sent.copies_max +=
            usize::from(crossing.features.is_delayed && sent.copies_max > 0 && !settled.contains(&number));
    }
}

/// Whether a partition has all that was acknowledged before the disaster. All replicas were in sync until then.
fn is_whole(verdict: &PartitionVerdict) -> bool {
    matches!(verdict.verdict(), RecordsVerdict::Complete | RecordsVerdict::CompleteUntilLastContact)
}

fn verdicts<'a>(report: &'a RecoveryReport, topic: &str) -> &'a [PartitionVerdict] {
    let found = report.topics.iter().find(|found| found.name == topic);
    &found.unwrap_or_else(|| report::fail("false verdict", format_args!("none for {topic}"))).partitions
}
