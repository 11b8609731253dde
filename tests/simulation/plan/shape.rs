//! The nodes of a cluster, their machines and their configs.

use anyhow::{Context, ensure};
use chaos_checker::chance::Random;
use highwater_config::node::NodeConfig;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// The nodes of the second cluster.
pub const MIRROR_NODES: usize = 3;

pub type Configs = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shape {
    /// The nodes with the ids 1, 2, 3 and so on. The controllers come first.
    pub nodes: Vec<Roles>,
    /// The nodes are spread over so many racks. 0 means that they name none.
    pub racks: usize,
    /// The log directories of each node, each on its own disk. 0 means that the logs lie in the data directory.
    pub log_disks: usize,
    pub latency_us: u64,
    pub sync_us: u64,
    /// Clients and faults act at multiples of this time where they can, so that they collide. 0 turns that off.
    #[serde(default)]
    pub beat_ms: u64,
    /// Broker configs.
    #[serde(default)]
    pub configs: Configs,
    /// The values of `simulated::limit`.
    #[serde(default)]
    pub limits: BTreeMap<String, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Roles {
    Both,
    Broker,
    Controller,
}

/// The values among which a seed chooses. The first of each is the most likely.
const CONFIGS: &[(&str, &[&str])] = &[
    ("auto.create.topics.enable", &["false"]),
    ("broker.heartbeat.interval.ms", &["100", "200"]),
    ("broker.session.timeout.ms", &["1500", "800", "3000"]),
    ("group.initial.rebalance.delay.ms", &["0", "300"]),
    ("highwater.balance.enable", &["false"]),
    ("highwater.durability", &["sync", "sync", "page-cache"]),
    ("highwater.flush.threads", &["1", "4"]),
    ("highwater.isolated.close.ms", &["2000", "0", "10000"]),
    ("highwater.scrub.interval.ms", &["10000", "2000", "60000"]),
    ("log.index.interval.bytes", &["4096", "100"]),
    ("log.preallocate", &["false", "false", "true"]),
    ("log.retention.check.interval.ms", &["1000", "300"]),
    ("log.segment.bytes", &["8192", "1024", "65536", "4194304"]),
    ("offsets.topic.num.partitions", &["2", "1", "5"]),
    ("offsets.topic.segment.bytes", &["8192", "1024", "1048576"]),
    ("replica.fetch.max.bytes", &["1048576", "1024"]),
    ("replica.lag.time.max.ms", &["2000", "600", "5000"]),
    ("transaction.state.log.num.partitions", &["2", "1", "5"]),
];

const LIMITS: &[(&str, &[u64])] = &[
    ("aborted rows", &[4, 1, 2_048]),
    ("balancer pause percent", &[10, 30, 100]),
    ("buffer divisor", &[1, 1, 100, 1_000]),
    ("compaction pace bytes", &[4_000, 1_000, 256 << 10]),
    ("direct bytes", &[1, 600, 64 << 10]),
    ("first producer epoch", &[0, 32_750, 32_763]),
    ("hashed entries", &[10]),
    ("honours syncfs", &[1, 0]),
    ("journal bytes", &[256 << 10, 128 << 10, 1 << 20]),
    ("kept entries", &[5, 0, 100]),
    ("key map bytes", &[1 << 20, 300]),
    ("lanes", &[1, 2, 3]),
    ("logs that share syncs", &[256, 2]),
    ("memory", &[16 << 30, 256 << 20, 128 << 20]),
    ("open files", &[1 << 20, 64]),
    ("retention minute ms", &[2_000, 1_000, 4_000]),
    ("schedule block records", &[2, 8, 1_024]),
    ("schedule chunk blocks", &[2, 4, 64]),
    ("segments in a page", &[4, 2, 1_024]),
    ("snapshot entries", &[30, 10, 10_000]),
    ("swept runs", &[1, 3, 256]),
    ("sync cost bytes", &[24 << 10, 200, 2_000]),
    ("tail bytes", &[24 << 20, 2_000, 20_000]),
    ("unchecked bytes", &[1, 2_000, 16 << 20]),
    ("whole runs", &[0, 4, 128]),
];

impl Shape {
    pub(super) fn generate(chance: &mut Random) -> Shape {
        use Roles::{Both, Broker, Controller};
        let layouts: [&[(Roles, usize)]; 7] = [
            &[(Both, 3)],
            &[(Both, 3), (Broker, 1)],
            &[(Both, 3), (Broker, 2)],
            &[(Both, 5)],
            &[(Controller, 1), (Broker, 3)],
            &[(Controller, 3), (Broker, 3)],
            &[(Controller, 3), (Broker, 4)],
        ];
        let nodes = mostly_first(chance, &layouts).iter().flat_map(|(roles, count)| vec![*roles; *count]).collect();
        let mut configs: Configs =
            CONFIGS.iter().map(|(name, values)| (name.to_string(), mostly_first(chance, values).to_string())).collect();
        // Each new segment takes several syncs, and each fetch one. A slow disk would not keep up with tiny ones, and
        // overload is no fault.
        let syncs_often = ["log.segment.bytes", "replica.fetch.max.bytes"].iter().any(|name| configs[*name] == "1024");
        let racks = mostly_first(chance, &[0, 2, 3]);
        if racks > 0 {
            let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
            configs.insert("replica.selector.class".into(), selector.into());
        }
        Shape {
            nodes,
            racks,
            log_disks: mostly_first(chance, &[0, 1, 2, 3]),
            latency_us: mostly_first(chance, &[200, 30, 2_000]),
            sync_us: mostly_first(chance, &[500, 50, if syncs_often { 1_500 } else { 8_000 }]),
            beat_ms: *chance.choose(&[0, 0, 50, 200]),
            configs,
            limits: LIMITS.iter().map(|(name, values)| (name.to_string(), mostly_first(chance, values))).collect(),
        }
    }

    /// Lets producers and transactional ids expire within seconds in some runs, if all workloads expect that.
    pub(super) fn with_expiry(mut self, chance: &mut Random, workloads: &[String]) -> Shape {
        if workloads.iter().all(|name| name == "plain" || name == "transactions") {
            for name in ["producer.id.expiration.ms", "transactional.id.expiration.ms"] {
                if chance.one_in(7) {
                    self.configs.insert(name.into(), chance.choose(&[2_000, 5_000]).to_string());
                }
            }
        }
        self
    }

    pub(super) fn check(&self) -> anyhow::Result<()> {
        let brokers = self.nodes.iter().filter(|roles| **roles != Roles::Controller).count();
        ensure!(
            brokers >= 3 && self.voters() >= 1 && self.nodes.len() <= 20,
            "a cluster has 3 to 20 nodes, with three brokers and a controller at least"
        );
        ensure!(self.log_disks <= 8, "a node has 8 log_disks at most");
        ensure!(self.latency_us.max(self.sync_us) <= 100_000, "latency_us and sync_us are 100000 at most");
        ensure!(self.beat_ms <= 10_000, "beat_ms is 10000 at most");
        for (name, value) in &self.limits {
            let known = LIMITS.iter().find(|(known, _)| known == name);
            let (_, values) = known.with_context(|| format!("{name:?} is no limit that a plan can set"))?;
            let (least, most) =
                values.iter().fold((u64::MAX, 0), |(least, most), one| (least.min(*one), most.max(*one)));
            ensure!((least..=most).contains(value), "the limit {name:?} is from {least} to {most}");
        }
        let configs = String::from_iter(self.configs.iter().map(|(name, value)| format!("{name:?} = {value:?}\n")));
        NodeConfig::load(
            Some((Path::new("shape.configs"), &format!("node_id = 1\ndata_dir = \"/data\"\n[kafka]\n{configs}"))),
            [],
            &[],
        )?;
        Ok(())
    }

    /// Returns the time from `now` to the last beat within a pause, or the whole pause if it has none.
    pub fn until_beat(&self, now: Duration, pause: Duration) -> Duration {
        let past_beat = (now + pause).as_micros().checked_rem(u128::from(self.beat_ms) * 1_000).unwrap_or(0);
        pause.checked_sub(Duration::from_micros(past_beat as u64)).filter(|rest| !rest.is_zero()).unwrap_or(pause)
    }

    /// Whether records count as held before they are synced. A power cut then takes data from a node.
    pub fn is_page_cache(&self) -> bool {
        self.configs.get("highwater.durability").is_some_and(|durability| durability == "page-cache")
    }

    /// Returns the number of the first voters.
    pub fn voters(&self) -> usize {
        self.nodes.iter().filter(|roles| **roles != Roles::Broker).count()
    }
}

/// Returns the first value one time in three, and any value otherwise.
pub fn mostly_first<T: Copy>(chance: &mut Random, values: &[T]) -> T {
    if chance.one_in(3) { values[0] } else { *chance.choose(values) }
}
