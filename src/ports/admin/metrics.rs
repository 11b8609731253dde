//! The `/metrics` page, computed at each request.

pub(crate) mod counts;
mod health;
mod long_ids;
mod memory;
mod mirrors;
mod queues;
mod replicas;
mod requests;
mod schemas;
mod top;

use self::counts::{ByReason, Counts, Totals};
use self::top::TopTraffic;
use super::brokers::liveness;
use crate::context::parts::{AdminParts, TransactionParts};
use crate::doctor::examiner::Examiner;
use crate::tier::local::LocalTier;
use highwater_config::coordinator::LAG_METRICS_MAX;
use highwater_group::coordinator::Coordinator;
use highwater_group::counts::Gauges;
use highwater_group::lag::Lags;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition;
use highwater_metadata::quorum::status::QuorumStatus;
use highwater_metadata::voters::rules::is_reachable;
use highwater_platform::process::{self, Usage};
use highwater_platform::{clock, threads};
use highwater_proto::admin::{FindProblemsResponse, Liveness};
use highwater_replica::local_partitions::LocalPartitions;
use highwater_security::sasl;
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics::Metric;
use highwater_telemetry::metrics_page::Page;
use highwater_telemetry::traffic::totals::are_client_listeners_closed;
use std::sync::Arc;
use tokio::sync::Semaphore;

pub(crate) struct Metrics {
    parts: Arc<AdminParts>,
    counts: Counts,
    examiner: Arc<Examiner>,
    /// The most lines for the lag of partitions, and for the lag of groups.
    lag_lines_max: usize,
    top: TopTraffic,
    tier: LocalTier,
    /// Admits one page at a time, because each visits all partitions and anybody may ask.
    turn: Semaphore,
}

impl Metrics {
    pub(crate) fn new(parts: &Arc<AdminParts>, counts: Counts, examiner: Arc<Examiner>) -> Metrics {
        let lag_lines_max = parts.config.kafka.get(LAG_METRICS_MAX);
        Metrics {
            parts: parts.clone(),
            counts,
            examiner,
            lag_lines_max,
            top: TopTraffic::new(&parts.config.kafka),
            tier: LocalTier::new(parts),
            turn: Semaphore::new(1),
        }
    }

    /// Computes the page on a thread that serves no requests. Returns `None` if the node stops meanwhile.
    pub(crate) async fn page(self: Arc<Self>) -> Option<String> {
        let examination = self.examiner.examine_promptly().await;
        let _turn = self.turn.acquire().await.ok()?;
        let own = self.clone();
        threads::spawn_blocking(move || own.render(&examination)).await.ok()
    }

    fn render(&self, examination: &FindProblemsResponse) -> String {
        let (page, image) = (Page::default(), self.parts.image());
        let in_cluster = ClusterTotals::of(&image);
        write_node(&page, &self.parts.local_partitions);
        if let Some(transfers) = self.parts.local_partitions.transfers() {
            crate::tier::metrics::write(&page, transfers);
        }
        page.set(&names::ACL_DENIALS, highwater_security::acl::denials::total());
        self.parts.tls.write_metrics(&page);
        health::write(&page, examination, &self.parts.local_partitions);
        // Without a quorum the image is old. A missing line is better than a wrong one.
        if self.parts.quorum.stale_ms().is_none() {
            in_cluster.write(&page);
        }
        let (moving, left) = self.moves_led(&image, in_cluster.moving);
        page.set(&names::PARTITIONS_MOVING, moving);
        page.set(&names::MOVES_LEFT_RECORDS, left);
        requests::write(&page);
        memory::write(&page, self.top.clients_max);
        replicas::write(&page, &self.parts.local_partitions, self.top.topics_max);
        self.top.write(&page, &image);
        self.tier.write_metrics(&page);
        write_logins(&page);
        write_totals(&page, &self.counts.totals());
        let lags = self.parts.groups.get().map(Coordinator::lags).unwrap_or_default();
        write_lags(&page, &lags, self.lag_lines_max, clock::wall_ms());
        write_groups(&page, &self.parts.groups.get().map(Coordinator::gauges).unwrap_or_default());
        queues::write(&page, self.parts.shares.get(), &image, self.lag_lines_max);
        queues::write_schedules(&page, &self.parts.schedules, self.lag_lines_max);
        write_transactions(&page, self.parts.transactions.get());
        mirrors::write(&page, &self.parts.mirror_copier, &image);
        highwater_quota::counts::write(&page);
        image.access.note_usage();
        image.sets.note_usage();
        schemas::write(&page, &self.parts.registry, self.parts.quorum.stale_ms().is_none());
        highwater_telemetry::limits::write(&page);
        highwater_telemetry::refusals::report::write(&page);
        write_quorum(&page, &self.parts.quorum.status(), self.parts.quorum.stale_ms());
        match process::usage() {
            Ok(usage) => write_process(&page, usage),
            // This kernel does not tell. A missing line is better than a wrong one.
            Err(error) => logging::debug!(%error, "the process's memory and CPU time are not known"),
        }
        page.render()
    }

    /// Returns how many partitions led here are being moved, and how many records their added replicas lack.
    fn moves_led(&self, image: &Image, in_cluster: u64) -> (u64, u64) {
        let (mut moving, mut left) = (0, 0u64);
        if in_cluster == 0 {
            return (0, 0);
        }
        for topic in image.topics.values() {
            for (number, partition) in (0..).zip(topic.partitions.iter()) {
                if partition.reassignment.is_none() || partition.leader != Some(self.parts.me()) {
                    continue;
                }
                moving += 1;
                let Some(replica) = self.parts.local_partitions.get(TopicPartition::new(topic.id, number)) else {
                    continue;
                };
                let status = replica.status();
                left =
                    left.saturating_add(records_left(partition, &status.followers, status.local_start, status.log_end));
            }
        }
        (moving, left)
    }
}

fn write_logins(page: &Page) {
    page.set(&names::LOGINS, sasl::counts::LOGINS.get());
    page.set(&names::REAUTHENTICATIONS, sasl::counts::REAUTHENTICATIONS.get());
    page.set(&names::LOGIN_FAILURES, sasl::counts::LOGIN_FAILURES.get());
    page.set(&names::SESSIONS_EXPIRED, sasl::counts::SESSIONS_EXPIRED.get());
    page.set(&names::JWKS_FAILURES, sasl::counts::JWKS_FAILURES.get());
}

/// Returns how many records the added replicas lack. `followers` has the log end of each follower as its leader knows
/// it. A follower that has not fetched yet counts as empty.
fn records_left(
    partition: &Partition,
    followers: &[(BrokerId, Option<Offset>)],
    log_start: Offset,
    log_end: Offset,
) -> u64 {
    let held = |broker: &BrokerId| followers.iter().find(|(id, _)| id == broker).and_then(|(_, end)| *end);
    let left = partition.adding().iter().map(|broker| {
        let held = held(broker).map_or(log_start, |end| end.max(log_start));
        u64::try_from(log_end.0.saturating_sub(held.0)).unwrap_or(0)
    });
    left.fold(0, u64::saturating_add)
}

fn whole(count: i64) -> u64 {
    // The count may be below zero for a moment, when one thread decrements it before another has incremented it.
    u64::try_from(count).unwrap_or(0)
}

fn write_node(page: &Page, local_partitions: &LocalPartitions) {
    let gauges = local_partitions.gauges();
    page.set(&names::PARTITIONS_LED, whole(gauges.leaders()));
    page.set(&names::PARTITIONS_UNDER_REPLICATED, whole(gauges.under_replicated()));
    page.set(&names::PARTITIONS_UNDER_MIN_ISR, whole(gauges.under_min_isr()));
    page.set(&names::REPLICAS_HOSTED, local_partitions.count() as u64);
    page.set(&names::REPLICAS_DAMAGED, whole(gauges.damaged()));
    page.set(&names::SCRUBBED_BYTES, gauges.scrubbed_bytes());
    page.set(&names::COMPACTION_DUE, gauges.compaction_due() as u64);
    page.set(&names::COMPACTIONS, gauges.compactions());
    page.set(&names::COMPACTION_FAILURES, gauges.compaction_failures());
    page.set(&names::COMPACTED_BYTES, gauges.compacted_bytes());
    page.set(&names::DAMAGE_FOUND, gauges.damage_found());
    crate::context::log_folders::write_metrics(page, local_partitions.folders());
    let strays = local_partitions.stray_totals();
    page.set(&names::STRAYS, strays.folders as u64);
    page.set(&names::STRAY_BYTES, strays.bytes);
}

#[derive(Debug, Default, PartialEq, Eq)]
struct ClusterTotals {
    partitions: u64,
    offline: u64,
    under_replicated: u64,
    moving: u64,
    alive: u64,
    fenced: u64,
    stopping: u64,
}

impl ClusterTotals {
    fn of(image: &Image) -> ClusterTotals {
        let mut all = ClusterTotals::default();
        for partition in image.topics.values().flat_map(|topic| topic.partitions.iter()) {
            all.partitions += 1;
            all.offline += u64::from(partition.leader.is_none());
            all.under_replicated += u64::from(partition.is_under_replicated());
            all.moving += u64::from(partition.reassignment.is_some());
        }
        for broker in image.brokers.values() {
            match liveness(broker) {
                Liveness::Alive => all.alive += 1,
                Liveness::ShuttingDown => all.stopping += 1,
                Liveness::Fenced | Liveness::Unspecified => all.fenced += 1,
            }
        }
        all
    }

    fn write(&self, page: &Page) {
        page.set(&names::CLUSTER_PARTITIONS, self.partitions);
        page.set(&names::CLUSTER_PARTITIONS_OFFLINE, self.offline);
        page.set(&names::CLUSTER_PARTITIONS_UNDER_REPLICATED, self.under_replicated);
        page.set(&names::CLUSTER_PARTITIONS_MOVING, self.moving);
        page.set_labeled(&names::CLUSTER_BROKERS, "alive", self.alive);
        page.set_labeled(&names::CLUSTER_BROKERS, "fenced", self.fenced);
        page.set_labeled(&names::CLUSTER_BROKERS, "stopping", self.stopping);
    }
}

fn write_totals(page: &Page, totals: &Totals) {
    let by_reason = |metric: &'static Metric, counted: &ByReason| {
        // Write reasons that never occurred as well, because a rate needs a zero to begin with.
        for reason in metric.label.iter().flat_map(|label| label.values) {
            page.set_labeled(metric, reason, counted.get(reason).copied().unwrap_or(0));
        }
    };
    by_reason(&names::LEADER_ELECTIONS, &totals.elections);
    by_reason(&names::BROKER_FENCINGS, &totals.fencings);
    page.set(&names::ISR_SHRINKS, totals.isr_shrinks);
    page.set(&names::ISR_EXPANDS, totals.isr_expands);
}

fn write_groups(page: &Page, gauges: &Gauges) {
    for (metric, counted) in [(&names::GROUPS, &gauges.by_state), (&names::GROUP_REBALANCES, &gauges.rebalances)] {
        for value in metric.label.iter().flat_map(|label| label.values) {
            page.set_labeled(metric, value, counted.get(value).copied().unwrap_or(0));
        }
    }
    page.set(&names::GROUP_MEMBERS, gauges.members);
    page.set(&names::GROUPS_HELD, gauges.bytes);
    page.set(&names::GROUP_JOINS_PARKED, gauges.parked_joins);
    page.set(&names::GROUP_COMMITS, gauges.commits);
    page.set(&names::GROUP_COMMANDS, gauges.commands);
}

fn write_lags(page: &Page, lags: &Lags, lines_max: usize, now_ms: i64) {
    let (mut listed, mut left) = lags.furthest(lines_max);
    for (_, lag) in long_ids::take_excess(&mut listed, |(group, _)| group) {
        left.count += 1;
        left.records = left.records.saturating_add(lag.records.unwrap_or(0));
    }
    for (group, lag) in listed {
        let partition = lag.partition.partition.to_string();
        let labels = [&**group, &*lag.topic, &*partition];
        if let Some(records) = lag.records {
            page.set_with_labels(&names::GROUP_LAG_RECORDS, labels, records);
        }
        // The age is not known yet. A missing line is better than a wrong one.
        if let Some(age_ms) = lag.age_ms(now_ms) {
            page.set_with_labels(&names::GROUP_LAG_SECONDS, labels, age_ms / 1_000);
        }
    }
    page.set(&names::GROUP_LAG_UNLISTED_PARTITIONS, left.count as u64);
    page.set(&names::GROUP_LAG_UNLISTED_RECORDS, left.records);
    let (mut listed, mut left) = lags.furthest_groups(lines_max, now_ms);
    left.count += long_ids::take_excess(&mut listed, |(group, _)| group).len();
    for (group, total) in listed {
        page.set_with_labels(&names::GROUP_LAG_UNKNOWN_PARTITIONS, [&**group], total.unknown_partitions as u64);
        if let Some(records) = total.records {
            page.set_with_labels(&names::GROUP_TOTAL_LAG_RECORDS, [&**group], records);
        }
        if let Some(age_ms) = total.age_ms {
            page.set_with_labels(&names::GROUP_MAX_LAG_SECONDS, [&**group], age_ms / 1_000);
        }
    }
    page.set(&names::GROUP_LAG_UNLISTED_GROUPS, left.count as u64);
    page.set(&names::GROUP_LAG_UNMEASURED_OFFSETS, lags.unmeasured.values().sum::<usize>() as u64);
}

fn write_transactions(page: &Page, parts: Option<&TransactionParts>) {
    let counts = parts.map(|parts| parts.coordinator.counts()).unwrap_or_default();
    page.set(&names::TRANSACTIONAL_IDS, counts.ids);
    page.set_labeled(&names::TRANSACTIONS_OPEN, "ongoing", counts.open);
    page.set_labeled(&names::TRANSACTIONS_OPEN, "completing", counts.completing);
    page.set(&names::TRANSACTION_OLDEST, counts.oldest_open_ms / 1_000);
    page.set_labeled(&names::TRANSACTIONS_ENDED, "committed", counts.committed);
    page.set_labeled(&names::TRANSACTIONS_ENDED, "aborted", counts.aborted.saturating_sub(counts.timed_out));
    page.set_labeled(&names::TRANSACTIONS_ENDED, "timed_out", counts.timed_out);
    page.set(&names::TRANSACTIONS_HANGING, parts.map_or(0, |parts| parts.hanging.count()));
    page.set(&names::TRANSACTIONS_HANGING_ABORTED, parts.map_or(0, |parts| parts.hanging.aborted_total()));
}

fn write_quorum(page: &Page, status: &QuorumStatus, stale_ms: Option<u64>) {
    let voters = || status.members.iter().filter(|member| member.voter);
    let silent =
        if status.leadership.is_controller { voters().filter(|voter| !is_reachable(voter)).count() } else { 0 };
    page.set(&names::QUORUM_LOST, u64::from(stale_ms.is_some()));
    page.set(&names::CLIENT_LISTENERS_CLOSED, u64::from(are_client_listeners_closed()));
    page.set(&names::METADATA_STALE, stale_ms.unwrap_or(0) / 1_000);
    page.set(&names::QUORUM_VOTERS, voters().count() as u64);
    page.set(&names::QUORUM_VOTERS_SILENT, silent as u64);
    page.set(&names::CONTROLLER_ACTIVE, u64::from(status.leadership.is_controller));
    page.set(&names::RAFT_TERM, status.leadership.term);
    page.set(&names::RAFT_LOG_INDEX, status.last_log_index.0);
    page.set(&names::RAFT_COMMIT_INDEX, status.committed.0);
    page.set(&names::RAFT_APPLIED_INDEX, status.applied.0);
}

fn write_process(page: &Page, usage: Usage) {
    page.set(&names::PROCESS_RESIDENT_MEMORY, usage.resident_bytes);
    page.set(&names::PROCESS_CPU, usage.cpu.as_secs());
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_group::classic::Phase;
    use highwater_metadata::group_change::RebalanceReason;
    use highwater_metadata::image::topics::{Reassignment, Topic};

    fn partition(leader: Option<i32>, isr: &[i32], adding: &[i32]) -> Partition {
        let ids = |brokers: &[i32]| brokers.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let reassignment = (!adding.is_empty())
            .then(|| Box::new(Reassignment { original: ids(&[1, 2]), adding: ids(adding), removing: Vec::new() }));
        Partition {
            replicas: [ids(&[1, 2]), ids(adding)].concat(),
            isr: ids(isr),
            elr: vec![],
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(3),
            partition_epoch: PartitionEpoch(4),
            unclean_epoch: None,
            reassignment,
        }
    }

    #[test]
    fn partitions_are_counted_by_state() {
        let id = TopicId::default();
        let partitions = [partition(Some(1), &[1, 2], &[3]), partition(Some(1), &[1], &[]), partition(None, &[], &[])];
        let mut image = Image::default();
        image.topics.insert(id, Arc::new(Topic { id, name: "t".into(), partitions: partitions.into_iter().collect() }));
        let expected =
            ClusterTotals { partitions: 3, offline: 1, under_replicated: 2, moving: 1, ..ClusterTotals::default() };
        assert_eq!(ClusterTotals::of(&image), expected);
    }

    #[test]
    fn missing_records_are_counted_from_the_leaders_log_start() {
        let moving = partition(Some(1), &[1, 2], &[3, 4]);
        let left = |held: &[(i32, Option<i64>)]| {
            let held: Vec<_> = held.iter().map(|(id, end)| (BrokerId(*id), end.map(Offset))).collect();
            records_left(&moving, &held, Offset(100), Offset(1_100))
        };
        assert_eq!(left(&[(2, Some(1_000)), (3, None), (4, Some(600))]), 1_500, "2 is not added");
        assert_eq!(left(&[(3, Some(10)), (4, Some(1_100))]), 1_000, "records below the log start are not copied");
        assert_eq!(left(&[]), 2_000);
        assert_eq!(left(&[(3, Some(1_100)), (4, Some(1_200))]), 0);
    }

    #[test]
    fn groups_are_told_by_state_and_rebalances_by_reason() {
        let page = Page::default();
        let gauges = Gauges {
            by_state: [("stable", 3)].into(),
            members: 7,
            rebalances: [("member_left", 2)].into(),
            ..Gauges::default()
        };
        write_groups(&page, &gauges);
        let told = page.render();
        for line in [
            "highwater_groups{state=\"stable\"} 3\n",
            "highwater_groups{state=\"empty\"} 0\n",
            "highwater_group_members 7\n",
            "highwater_group_rebalances_total{reason=\"member_left\"} 2\n",
        ] {
            assert!(told.contains(line), "{line} is not in {told}");
        }
    }

    #[test]
    fn every_state_and_reason_has_a_line() {
        let values = |metric: &'static Metric| metric.label.as_ref().expect("it has a label").values;
        for phase in [Phase::Empty, Phase::PreparingRebalance, Phase::CompletingRebalance, Phase::Stable] {
            assert!(values(&names::GROUPS).contains(&phase.label()), "{phase:?}");
        }
        let named: [fn(String) -> RebalanceReason; 10] = [
            RebalanceReason::MemberJoined,
            RebalanceReason::MemberLeft,
            RebalanceReason::MemberTimedOut,
            RebalanceReason::MemberTooSlow,
            RebalanceReason::MemberTooLarge,
            RebalanceReason::SubscriptionChanged,
            RebalanceReason::MemberReplaced,
            RebalanceReason::LeaderRejoined,
            RebalanceReason::PartitionsChanged,
            RebalanceReason::AssignorChanged,
        ];
        let mut reasons: Vec<_> = named.iter().map(|reason| reason("m".into()).name()).collect();
        reasons.extend(
            [
                RebalanceReason::CoordinatorMoved,
                RebalanceReason::NotCommitted,
                RebalanceReason::ProtocolChanged,
                RebalanceReason::Requested,
            ]
            .iter()
            .map(RebalanceReason::name),
        );
        reasons.sort_unstable();
        assert_eq!(reasons, values(&names::GROUP_REBALANCES));
    }

    #[test]
    fn reasons_that_never_occurred_are_reported_as_zero() {
        let page = Page::default();
        let totals = Totals { elections: ByReason::from([("unclean", 2)]), ..Totals::default() };
        write_totals(&page, &totals);
        let told = page.render();
        assert!(told.contains("highwater_leader_elections_total{reason=\"unclean\"} 2\n"), "{told}");
        assert!(told.contains("highwater_leader_elections_total{reason=\"damaged\"} 0\n"), "{told}");
        assert!(told.contains("highwater_broker_fencings_total{reason=\"restarted\"} 0\n"), "{told}");
    }
}
