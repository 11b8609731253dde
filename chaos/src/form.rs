//! Starts a cluster, and creates its topics.

use crate::admin::{Admin, NewTopic};
use crate::chance::Random;
use crate::cluster::cli::{Abilities, Cli};
use crate::cluster::layout::{Layout, NodeId};
use crate::cluster::node::Launch;
use crate::cluster::nodes::Nodes;
use crate::faults::inject::TestedCluster;
use crate::faults::power;
use crate::mode::Mode;
use crate::store::Store;
use crate::workload::progress::Progress;
use crate::workload::topics::Places;
use anyhow::bail;
use std::sync::Arc;
use std::time::{Duration, Instant};

const FORMED_WITHIN: Duration = Duration::from_secs(30);
const ASK: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The settings that all clusters of a run share.
pub struct Blueprint<'a> {
    pub launch: Launch,
    pub abilities: Abilities,
    pub mode: Mode,
    pub store: Option<Store>,
    pub places: Places,
    pub small_disks: &'a [NodeId],
    pub small_disk_bytes: u64,
}

impl Blueprint<'_> {
    /// Starts the nodes, and waits until all are alive. Must be called on the main thread.
    pub fn start(&self, layout: &Layout, progress: Arc<Progress>, seed: u64) -> anyhow::Result<TestedCluster> {
        let nodes = Nodes::start(layout.clone(), self.launch.clone(), self.small_disks, self.small_disk_bytes)?;
        let (admin, cli) = (Admin::new(layout)?, Cli { binary: self.launch.binary.clone(), layout: layout.clone() });
        let power = self.launch.preload.is_some().then(|| Box::new(power::Journals) as Box<dyn power::PowerCut>);
        let mut cluster =
            TestedCluster::new(nodes, admin, cli, self.places.clone(), power, Random::new(seed), progress);
        (cluster.mode, cluster.store) = (self.mode, self.store.clone());
        wait_until_ready(&mut cluster, TestedCluster::out_of_sync)?;
        if self.abilities.balance {
            cluster.cli.turn_balancer_off()?;
        }
        if cluster.power.is_some() {
            power::ensure_recording(layout)?;
        }
        Ok(cluster)
    }
}

/// Creates the topics of all workloads, and waits until their replicas are in sync.
pub fn create_topics(cluster: &mut TestedCluster) -> anyhow::Result<()> {
    for topic in cluster.places.topics.clone() {
        create_topic(cluster, &topic)?;
    }
    wait_until_ready(cluster, TestedCluster::out_of_sync)
}

pub fn create_topic(cluster: &mut TestedCluster, topic: &NewTopic) -> anyhow::Result<()> {
    wait_until_ready(cluster, |cluster| cluster.admin.create(1, topic, cluster.mode.topic_configs(), ASK).err())
}

/// Waits until `obstacle` returns none. Fails if a node ends.
fn wait_until_ready(
    cluster: &mut TestedCluster,
    obstacle: impl Fn(&TestedCluster) -> Option<String>,
) -> anyhow::Result<()> {
    let until = Instant::now() + FORMED_WITHIN;
    while let Some(why) = obstacle(cluster) {
        if let Some((node, log_end)) = cluster.nodes.ended().pop() {
            bail!("node {node} does not start: {log_end}");
        }
        if Instant::now() >= until {
            bail!("the cluster and its topics were not ready within {FORMED_WITHIN:?}: {why}");
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Ok(())
}
