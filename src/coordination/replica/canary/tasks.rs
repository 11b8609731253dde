//! Runs the canary's tests, and judges their results twice a second.

use super::judge::{self, DiskJudge, DiskSample, ErrorJudge, SLOW_WRITE_MIN};
use super::record::CanaryLog;
use super::report::DiskReport;
use crate::config::untiered_log_config;
use crate::registry::PartitionRegistry;
use futures::future::join_all;
use highwater_client::connection::{ClientError, Connection};
use highwater_config::storage::{CANARY_INTERVAL, LEADER_HANDOVER_ENABLE};
use highwater_log::disk::folder_set::member::FolderState;
use highwater_metadata::handicap::{Handicap, Handicaps};
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::address::host_and_port;
use highwater_platform::clock;
use highwater_quota::counts;
use highwater_telemetry::traffic::requests::{self, Api};
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const JUDGE_EVERY: Duration = Duration::from_millis(500);
/// The pause after a test that failed or was slow.
const RETEST_AFTER: Duration = Duration::from_secs(1);
/// A test that takes this long has failed.
const TIME_MAX: Duration = Duration::from_secs(10);
const REFUSAL_COUNTS_FOR: Duration = Duration::from_secs(60);
/// The most replicas that a heartbeat names. Beyond that, the broker's worst handicap counts for all of them.
const NAMED_REPLICAS_MAX: usize = 20_000;

/// The canary's records in one log directory.
#[derive(Default)]
struct DiskTest {
    under_way_since: Option<Instant>,
    last: Option<Result<Duration, String>>,
}

/// Runs until it is dropped.
pub(crate) async fn run(registry: Arc<PartitionRegistry>) {
    // This cannot fail, because the registry holds the sender.
    let _ = registry.ready.subscribe().wait_for(|are_logs_open| *are_logs_open).await;
    let interval = registry.config.kafka.get(CANARY_INTERVAL);
    let tests: Vec<Mutex<DiskTest>> = registry.folders.members().iter().map(|_| Mutex::default()).collect();
    let judging = judge_results(&registry, &tests, interval);
    if interval.is_zero() {
        return judging.await;
    }
    let disks = Vec::from_iter((0..tests.len()).map(|number| test_disk(&registry, number, &tests[number], interval)));
    tokio::join!(judging, join_all(disks), test_connections(&registry, interval));
}

async fn test_disk(registry: &PartitionRegistry, number: usize, test: &Mutex<DiskTest>, interval: Duration) {
    let Ok(folder) = registry.folders.members()[number].online() else { return };
    let defaults = ConfigLayers::new(&registry.quorum.image().configs, &registry.config.kafka, registry.node.broker)
        .topic_config("");
    let log = CanaryLog::new(folder.clone(), registry.node.flusher.get(number).clone(), untiered_log_config(&defaults));
    while !folder.is_offline() {
        let began = clock::now();
        test.lock().under_way_since = Some(began);
        let outcome = log.write_and_read().await.map(|()| clock::now() - began).map_err(|error| error.to_string());
        let is_well = outcome.as_ref().is_ok_and(|time| *time < SLOW_WRITE_MIN);
        *test.lock() = DiskTest { under_way_since: None, last: Some(outcome) };
        sleep(if is_well { interval } else { interval.min(RETEST_AFTER) }).await;
    }
    *test.lock() = DiskTest::default();
}

/// Uses the replica listener. It runs the same code as the clients' listeners, and the node has credentials for it.
async fn test_connections(registry: &PartitionRegistry, interval: Duration) {
    let (listener, connector) = (&registry.config.replica_listener, &registry.node.config.connector);
    // A node may be unable to reach its own advertised address, but only that one is in its certificate.
    let address = match listener.bind.rsplit_once(':') {
        _ if connector.is_tls() => listener.advertised.clone(),
        Some(("0.0.0.0", port)) => host_and_port("127.0.0.1", port),
        Some(("[::]", port)) => host_and_port("localhost", port),
        _ => listener.bind.clone(),
    };
    let mut has_failed = false;
    loop {
        sleep(if has_failed { interval.min(RETEST_AFTER) } else { interval }).await;
        let asked = async {
            let mut connection = Connection::open_with(connector, &address, "highwater-canary", TIME_MAX).await?;
            connection.negotiate(TIME_MAX).await
        };
        let failure = asked.await.err().as_ref().map(ClientError::to_string);
        let is_repeated = std::mem::replace(&mut has_failed, failure.is_some());
        registry.canary.update(|report| report.connection_failure = failure.filter(|_| is_repeated));
    }
}

async fn judge_results(registry: &PartitionRegistry, tests: &[Mutex<DiskTest>], interval: Duration) {
    let mut judges: Vec<DiskJudge> = tests.iter().map(|_| DiskJudge::new(interval)).collect();
    let (mut produces, mut fetches, began) = (ErrorJudge::default(), ErrorJudge::default(), clock::now());
    let hands_over = registry.config.kafka.get(LEADER_HANDOVER_ENABLE);
    let (mut refused, mut refused_at) = (0, None::<Instant>);
    loop {
        let (now, before) = (clock::now(), registry.canary.report());
        let mut disks = Vec::with_capacity(tests.len());
        for ((test, judge), status) in tests.iter().zip(&mut judges).zip(registry.folders.statuses()) {
            let disk = test.lock().report(now);
            let refuses = status.state == FolderState::Full || disk.failure.is_some() || before.is_blocked();
            let sample = DiskSample { refuses, write_time: disk.write_time, peers_write_time: before.peers_write_time };
            disks.push(DiskReport { handicap: judge.observe(sample, now), ..disk });
        }
        let crashing = judge::of_crashes(judge::count_recent(&before.crashes_ms, clock::wall_ms()), now - began);
        let handicaps = if hands_over { handicaps(registry, &disks, crashing) } else { Handicaps::default() };
        let refused_now = counts::refused_connections();
        if std::mem::replace(&mut refused, refused_now) < refused_now {
            refused_at = Some(now);
        }
        match handicaps.worst() {
            same if same == before.handicaps.worst() => {}
            Some(worst) => logging::warn!("this broker {}; fitter replicas lead where there are any", worst.words()),
            None => logging::info!("this broker may lead again"),
        }
        registry.canary.update(|report| {
            report.disks = disks;
            report.unjudged_for = hands_over.then_some(Duration::ZERO);
            report.refuses_connections = refused_at.is_some_and(|at| now - at < REFUSAL_COUNTS_FOR);
            report.produces_fail = produces.observe(server_errors(Api::PRODUCE), now);
            report.fetches_fail = fetches.observe(server_errors(Api::FETCH), now);
            if handicaps != *report.handicaps {
                report.handicaps = Arc::new(handicaps);
            }
        });
        sleep(JUDGE_EVERY).await;
    }
}

impl DiskTest {
    fn report(&self, now: Instant) -> DiskReport {
        let so_far = self.under_way_since.map(|since| now.saturating_duration_since(since));
        let write_time = so_far.max(self.last.clone().and_then(Result::ok));
        let timeout = (write_time >= Some(TIME_MAX)).then(|| format!("the disk does not respond within {TIME_MAX:?}"));
        DiskReport { write_time, failure: self.last.clone().and_then(Result::err).or(timeout), handicap: None }
    }
}

fn handicaps(registry: &PartitionRegistry, disks: &[DiskReport], crashing: Option<Handicap>) -> Handicaps {
    let (image, me) = (registry.quorum.image(), registry.node.broker);
    let of_disks = || disks.iter().map(|disk| disk.handicap.max(crashing));
    let (best, worst) = (of_disks().min().flatten(), of_disks().max().flatten());
    if best < worst {
        let of_replica = |id| Some((id, disks.get(registry.folders.number_of(id)?)?.handicap?));
        let named = Handicaps { of_all: best, of_replicas: image.partitions_on(me).filter_map(of_replica).collect() };
        if named.of_replicas.len() <= NAMED_REPLICAS_MAX {
            return named;
        }
    }
    Handicaps { of_all: worst, ..Handicaps::default() }
}

/// Counts the responses with an error that is neither the client's fault nor a sign of an election.
fn server_errors(api: Api) -> u64 {
    let codes = [ResponseError::KafkaStorageError.code(), ResponseError::UnknownServerError.code()];
    requests::errors(api).filter(|(code, _)| codes.contains(code)).map(|(_, count)| count).sum()
}
