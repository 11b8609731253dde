//! Gathers the facts that only this node knows.

use super::stalls::StallWatch;
use crate::context::log_folders;
use crate::context::parts::{AdminParts, LocalShares, LocalTransactions};
use crate::context::views;
use crate::tier::local::LocalTier;
use highwater_config::limits::MAX_CONNECTIONS;
use highwater_config::node::NodeConfig;
use highwater_config::storage::CANARY_INTERVAL;
use highwater_metadata::handicap::Handicap;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::quorum::Quorum;
use highwater_metadata::slow_broker::SlowBroker;
use highwater_mirror::sync::copier::Copier;
use highwater_platform::address::is_loopback;
use highwater_platform::disk::{self, file_system};
use highwater_platform::{clock, process, threads};
use highwater_proto::admin::{
    AdvertisedListener, CertificateFacts, DirectoryFacts, HangingTransaction, LinkProblem, NodeFacts, SlowFollower,
};
use highwater_replica::canary::judge::count_recent;
use highwater_replica::canary::report::CanaryReport;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_schedule::schedules::Schedules;
use highwater_security::sasl::logins::Logins;
use highwater_security::tls::node::NodeTls;
use highwater_telemetry::health::HealthFactsSource;
use highwater_telemetry::traffic::totals;
use highwater_text::words::first_listed;
use prost::Message;
use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The most share partitions, and the most partitions of schedule topics, in the facts.
const QUEUES_MAX: usize = 100;

const HANGING_MAX: usize = 100;
/// The time for a search for hanging transactions. Each is well below the wait of the node that asks.
const BRIEF_SEARCH: Duration = Duration::from_millis(300);
const THOROUGH_SEARCH: Duration = Duration::from_millis(1_500);

pub(crate) struct LocalNode {
    config: Arc<NodeConfig>,
    local_partitions: LocalPartitions,
    logins: Arc<Logins>,
    quorum: Quorum,
    schedules: Arc<Schedules>,
    shares: LocalShares,
    tls: Arc<NodeTls>,
    transactions: LocalTransactions,
    stalls: StallWatch,
    tier: LocalTier,
    mirror_copier: Copier,
    /// Admits one thread at a time, because a disk may hang and any viewer may ask.
    turn: Arc<Semaphore>,
}

impl LocalNode {
    pub(crate) fn new(parts: &AdminParts, stalls: StallWatch) -> LocalNode {
        LocalNode {
            config: parts.config.clone(),
            local_partitions: parts.local_partitions.clone(),
            logins: parts.logins.clone(),
            quorum: parts.quorum.clone(),
            schedules: parts.schedules.clone(),
            shares: parts.shares.clone(),
            tls: parts.tls.clone(),
            transactions: parts.transactions.clone(),
            stalls,
            tier: LocalTier::new(parts),
            mirror_copier: parts.mirror_copier.clone(),
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    /// Lets the cluster port tell the facts too. They are gathered on this runtime, because that port's thread runs Raft.
    pub(crate) fn offer_to(self: Arc<Self>, source: &HealthFactsSource) {
        let runtime = Handle::current();
        // A node starts only once.
        let _ = source.set(Box::new(move |thorough| {
            if self.local_partitions.canary().report().is_blocked() {
                let facts = NodeFacts { node: self.config.node_id.0, is_blocked: true, ..NodeFacts::default() };
                return Box::pin(std::future::ready(Some(facts.encode_to_vec())));
            }
            // Dropping the set ends the task when its caller gives up.
            let mut task = JoinSet::new();
            task.spawn_on(self.clone().facts(thorough), &runtime);
            Box::pin(async move { task.join_next().await?.ok()?.map(|facts| facts.encode_to_vec()) })
        }));
    }

    /// Returns `None` if the node stops meanwhile.
    pub(crate) async fn facts(self: Arc<Self>, thorough: bool) -> Option<NodeFacts> {
        let (turn, own) = (self.turn.clone().acquire_owned().await.ok()?, self.clone());
        let reading = threads::spawn_blocking(move || {
            let _turn = turn;
            own.read()
        });
        let (hanging_count, hanging) = self.hanging(thorough).await;
        let facts = reading.await.ok()?;
        let failure = self.tier.failure().filter(|_| !facts.has_tier_outage);
        let (tier_problem, has_tier_damage) =
            (failure.unwrap_or_else(|| facts.tier_problem.clone()), self.tier.has_recent_damage());
        Some(NodeFacts { hanging_count, hanging, tier_problem, has_tier_damage, now_ms: clock::wall_ms(), ..facts })
    }

    /// Reads the facts that need the disk, or the lock of each partition.
    fn read(&self) -> NodeFacts {
        let node = self.config.node_id.0;
        let listeners = self.config.kafka_listeners.iter().filter(|_| self.config.is_broker);
        let listeners = listeners.map(|listener| AdvertisedListener {
            broker: node,
            name: listener.name.clone(),
            address: listener.advertised.clone(),
            protocol: listener.protocol.name().into(),
        });
        let certificates = self.tls.all().map(|port| CertificateFacts {
            port: port.settings.name.clone(),
            path: port.settings.files.certificate.iter().map(|path| path.display().to_string()).collect(),
            expires_at_ms: port.current().expiry_seconds.saturating_mul(1_000),
            is_reload_failing: port.is_reload_failing(),
        });
        let (image, canary) = (self.quorum.image(), self.local_partitions.canary().report());
        let partitions = self.local_partitions.all();
        let without_head = partitions.iter().flat_map(|one| {
            let name = move |node| format!("{}-{} on node {node}", one.topic, one.id.partition);
            one.followers_without_head().into_iter().map(name)
        });
        let failing_upload = partitions
            .iter()
            .filter_map(|one| one.tier_failure().map(|why| format!("{}-{}: {why}", one.topic, one.id.partition)))
            .min();
        let (unserved, reasons): (Vec<String>, Vec<String>) = partitions
            .iter()
            .filter_map(|one| one.tier_outage().map(|why| (format!("{}-{}", one.topic, one.id.partition), why)))
            .unzip();
        let outage = reasons.first().map(|why| format!("no leader serves {}: {why}", first_listed(unserved, 5)));
        let queues = self.shares.get().map(|shares| shares.statistics(None)).unwrap_or_default();
        let blocked_queues = queues.iter().filter(|led| led.dead_letter_error.is_some());
        let mut held: Vec<_> = queues
            .iter()
            .filter(|led| led.is_stalled || led.redrive_problem.is_some() || led.deferred + led.blocked > 0)
            .cloned()
            .collect();
        held.sort_by_key(|led| Reverse((led.is_stalled, led.blocked, led.deferred)));
        let schedules = self.schedules.statistics();
        let troubled =
            schedules.into_iter().filter(|led| led.problem.is_some() || (led.late + led.held_for).as_secs() > 0);
        NodeFacts {
            node,
            version: env!("CARGO_PKG_VERSION").into(),
            machine_id: disk::boot_id().unwrap_or_default(),
            listeners: listeners.collect(),
            directories: self.directories(&image, &canary),
            open_files_max: process::open_files_limit(),
            open_files: match process::count_open_files() {
                // Counting needs a descriptor too.
                Err(error) if disk::is_transient(&error) => process::open_files_limit(),
                counted => counted.ok(),
            },
            replica_bytes: partitions.iter().filter_map(|partition| partition.measure(clock::now(), |_, _| ())).sum(),
            damaged_replicas: u64::try_from(self.local_partitions.gauges().damaged()).unwrap_or(0),
            certificates: certificates.collect(),
            replicas_without_head: without_head.take(100).collect(),
            has_tier_outage: outage.is_some(),
            tier_problem: outage.or(failing_upload).unwrap_or_default(),
            stalled_groups: self.stalls.stalled(),
            link_problems: self.link_problems(),
            recent_crashes: u32::try_from(count_recent(&canary.crashes_ms, clock::wall_ms())).unwrap_or(u32::MAX),
            memory: Some(super::memory::facts(node)),
            has_crashed_near_memory_limit: canary.lacked_memory
                && count_recent(&canary.crashes_ms, clock::wall_ms()) > 0,
            avoids_leading: canary.handicaps.worst().is_some(),
            slow_followers: canary.slow_brokers.iter().map(slow_follower).collect(),
            is_canary_off: self.config.is_broker && self.config.kafka.get(CANARY_INTERVAL).is_zero(),
            connection_failure: canary.connection_failure.unwrap_or_default(),
            produces_fail: canary.produces_fail,
            fetches_fail: canary.fetches_fail,
            full_listeners: self.full_listeners(&image),
            unopened_logs: self.local_partitions.unopened_count() as u64,
            has_unopened_leader: self.has_unopened_leader(&image),
            refuses_connections: canary.refuses_connections,
            is_admin_port_local: is_loopback(&self.config.admin_listener.bind),
            blocked_dead_letters: blocked_queues.map(|led| led.archiving).sum(),
            held_queues: held.into_iter().take(QUEUES_MAX).map(views::queues::queue).collect(),
            troubled_schedules: troubled.take(QUEUES_MAX).map(|led| views::queues::schedule(led, &image)).collect(),
            logins: Some(super::logins::facts(&self.config, &image, &self.logins.rules())),
            refused_clients: super::refusals::facts(),
            ..NodeFacts::default()
        }
    }

    fn has_unopened_leader(&self, image: &Image) -> bool {
        let me = self.config.node_id;
        let mut led =
            image.partitions_on(me).filter(|id| image.partition(*id).is_some_and(|one| one.leader == Some(me)));
        self.local_partitions.unopened_count() > 0 && led.any(|id| self.local_partitions.get(id).is_none())
    }

    fn full_listeners(&self, image: &Image) -> Vec<String> {
        let max = ConfigLayers::new(&image.configs, &self.config.kafka, self.config.node_id).get(MAX_CONNECTIONS);
        let full = totals::listeners().into_iter().filter(|listener| listener.open() >= max as u64);
        full.map(|listener| listener.name.clone()).collect()
    }

    fn link_problems(&self) -> Vec<LinkProblem> {
        let copier = &self.mirror_copier;
        let (image, progress) = (copier.context.quorum.image(), copier.engine.progress());
        let problems = image.mirrors.links.keys().flat_map(|link| {
            copier.problems(link, &progress).into_iter().map(|problem| LinkProblem { link: link.clone(), problem })
        });
        problems.collect()
    }

    /// Returns the data directory first, and then the other log directories.
    fn directories(&self, image: &Image, canary: &CanaryReport) -> Vec<DirectoryFacts> {
        let at = |path: &Path| DirectoryFacts {
            path: path.display().to_string(),
            file_system: file_system::volatile_kind(path).or(file_system::kind(path)).unwrap_or_default().into(),
            is_volatile: file_system::volatile_kind(path).is_some(),
            ..DirectoryFacts::default()
        };
        let data = &self.config.data_dir;
        let (total_bytes, free_bytes) = disk::total_space(data).ok().zip(disk::free_space(data).ok()).unwrap_or((0, 0));
        let mut all = vec![DirectoryFacts { total_bytes, free_bytes, ..at(data) }];
        let (folders, me) = (self.local_partitions.folders(), self.config.node_id);
        for (number, log) in log_folders::describe(folders).into_iter().enumerate().filter(|_| self.config.is_broker) {
            let (path, tested) = (Path::new(&log.path), canary.disks.get(number).cloned().unwrap_or_default());
            let mut facts = DirectoryFacts {
                holds_logs: true,
                state: log.state,
                total_bytes: log.total_bytes,
                free_bytes: log.free_bytes,
                canary_failure: tested.failure.unwrap_or_default(),
                canary_ms: tested.write_time.and_then(|time| time.as_millis().try_into().ok()),
                is_slow: tested.handicap == Some(Handicap::SlowDisk),
                ..at(path)
            };
            if facts.refuses_records() {
                let here = image.partitions_on(me).filter(|id| folders.number_of(*id) == Some(number));
                let led = here.filter(|id| image.partition(*id).is_some_and(|partition| partition.leader == Some(me)));
                facts.refusing_leaders = Some(led.count() as u64);
            }
            match path == data {
                true => all[0] = DirectoryFacts { total_bytes, free_bytes, ..facts },
                false => all.push(facts),
            }
        }
        all
    }

    /// Returns the number of hanging transactions and the first of them. If the search fails, the number is that of the
    /// last search in the background.
    async fn hanging(&self, thorough: bool) -> (u64, Vec<HangingTransaction>) {
        let Some(hanging) = self.transactions.get().map(|parts| &parts.hanging) else { return (0, Vec::new()) };
        if !thorough && hanging.count() == 0 {
            return (0, Vec::new());
        }
        let time = if thorough { THOROUGH_SEARCH } else { BRIEF_SEARCH };
        let Ok(Ok(report)) = tokio::time::timeout(time, hanging.find(Duration::ZERO)).await else {
            return (hanging.count(), Vec::new());
        };
        let first = report
            .hanging
            .iter()
            .take(HANGING_MAX)
            .map(|found| views::transactions::hanging(found, self.config.node_id));
        (report.hanging.len() as u64, first.collect())
    }
}

fn slow_follower(slow: &SlowBroker) -> SlowFollower {
    SlowFollower { broker: slow.broker.0, cause: slow.cause.words(), remedy: slow.cause.remedy().into() }
}
