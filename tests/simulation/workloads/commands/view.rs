//! Reads the metadata as it is after all commands that have been answered so far.

use super::sender::call_on;
use crate::cluster::Cluster;
use crate::cluster::node::Node;
use crate::machine::{self, disk};
use chaos_checker::chance::Random;
use highwater_metadata::levels::{Feature, Level};
use highwater_proto::admin::upgrade_client::UpgradeClient;
use highwater_proto::admin::{
    self as proto, DescribeClusterRequest, DescribeClusterResponse, DescribeTopicRequest, DescribeTopicResponse,
    DescribeUpgradeRequest, ListTopicsRequest, ListTopicsResponse, Partition, SetDrainingRequest, SetDrainingResponse,
};
use highwater_proto::rpc;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use tonic::Code;
use tonic::client::Grpc;

/// The first attempts wait this long. Later ones wait longer, because the controller's disk may be slow.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(700);
/// A node waits one second for the offsets of a silent leader.
const READ_TIMEOUT: Duration = Duration::from_millis(1_500);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const NO_BROKER: i32 = 1_000;

pub struct View {
    /// The true time before the first call for this view.
    pub began_at: Duration,
    pub cluster: DescribeClusterResponse,
    pub topics: BTreeMap<String, DescribeTopicResponse>,
}

impl View {
    /// Waits until the cluster has a controller. With `only`, the view has just that topic, and its leaders' offsets.
    pub async fn take(cluster: &Cluster, chance: &mut Random, only: Option<&str>) -> View {
        let mut attempts = 0;
        loop {
            let commit_timeout = COMMIT_TIMEOUT * (1 + attempts / 10);
            attempts += 1;
            let ready = Vec::from_iter(cluster.nodes().into_iter().filter(|node| node.is_ready()));
            if let Some(node) = chance.some(&ready, 1).pop()
                && let Some(view) = View::of_node(&node, only, commit_timeout).await
            {
                return view;
            }
            machine::sleep(RETRY_PAUSE).await;
        }
    }

    async fn of_node(node: &Node, only: Option<&str>, commit_timeout: Duration) -> Option<View> {
        let grpc = &mut Grpc::new(node.admin(commit_timeout.max(2 * READ_TIMEOUT)));
        let (began_at, process) = (machine::now(), node.process());
        // This command goes through Raft, changes nothing, and waits for no other broker. Once the node has applied it,
        // the node has all earlier changes.
        let barrier = SetDrainingRequest { broker: NO_BROKER, draining: false };
        let committed =
            call_on::<_, SetDrainingResponse>(grpc, rpc::brokers::SET_DRAINING.path, barrier, commit_timeout);
        committed.await.err().filter(|status| status.code() == Code::NotFound)?;

        let request = ListTopicsRequest { include_internal: true };
        let listed: ListTopicsResponse = call_on(grpc, rpc::topics::LIST.path, request, READ_TIMEOUT).await.ok()?;
        let mut topics = BTreeMap::new();
        for topic in listed.topics.into_iter().filter(|topic| only.is_none_or(|only| only == topic.name)) {
            let request = DescribeTopicRequest { name: topic.name.clone(), local_only: only.is_none() };
            topics.insert(topic.name, call_on(grpc, rpc::topics::DESCRIBE.path, request, READ_TIMEOUT).await.ok()?);
        }
        let request = DescribeClusterRequest::default();
        let cluster = call_on(grpc, rpc::cluster::DESCRIBE.path, request, READ_TIMEOUT).await.ok()?;
        (process == node.process()).then_some(View { began_at, cluster, topics })
    }

    pub fn brokers(&self) -> impl Iterator<Item = &proto::Node> {
        self.cluster.nodes.iter().filter(|node| node.broker)
    }

    pub fn voters(&self) -> BTreeSet<i32> {
        self.cluster.quorum.iter().filter(|member| member.voter).map(|member| member.node).collect()
    }

    pub fn is_member(&self, node: i32) -> bool {
        self.cluster.quorum.iter().any(|member| member.node == node)
    }

    pub fn partitions(&self) -> impl Iterator<Item = (&DescribeTopicResponse, &Partition)> {
        self.topics.values().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    /// Finds a partition of another view in this one, unless its topic was deleted in between.
    pub fn same(&self, topic: &DescribeTopicResponse, partition: &Partition) -> Option<&Partition> {
        let own = self.topics.get(&topic.name).filter(|own| own.id == topic.id)?;
        own.partitions.get(partition.partition as usize)
    }

    /// Compares the disks with the view. A broker may have one directory for each of its replicas, and no others. Only
    /// topics whose names begin with `prefix` count. Strays do not, because a node keeps them on purpose.
    pub fn compare_disks(&self, cluster: &Cluster, prefix: &str) -> Result<(), String> {
        for node in cluster.brokers() {
            let own = self.partitions().filter(|(_, partition)| partition.replicas.contains(&node.id));
            let names = own.map(|(topic, partition)| directory_name(topic, partition.partition));
            let mut expected = BTreeSet::from_iter(names.filter(|name| name.starts_with(prefix)));
            for path in log_directories(&node) {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                if name.starts_with(prefix) && !name.ends_with("-stray") && !expected.remove(&*name) {
                    return Err(format!("{} still has {}", node.host, path.display()));
                }
            }
        }
        Ok(())
    }
}

/// Whether the cluster has reached the feature level from which its image stores purges.
pub async fn stores_purges(cluster: &Cluster) -> bool {
    loop {
        for node in cluster.nodes().into_iter().filter(|node| node.is_ready()) {
            // The node waits 1.5 seconds for a silent one.
            let mut client = UpgradeClient::new(node.admin(2 * READ_TIMEOUT));
            if let Ok(status) = client.describe(DescribeUpgradeRequest {}).await {
                return Level::of_field(status.get_ref().level).has(Feature::StoredPurges);
            }
        }
        machine::sleep(RETRY_PAUSE).await;
    }
}

/// Returns the replicas that a partition has once its move is complete.
pub fn target(partition: &Partition) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|broker| !partition.removing.contains(broker)).collect()
}

pub fn is_moving(partition: &Partition) -> bool {
    !partition.adding.is_empty() || !partition.removing.is_empty()
}

pub fn directory_name(topic: &DescribeTopicResponse, partition: i32) -> String {
    format!("{}-{partition}.{}", topic.name, topic.id.replace('-', ""))
}

/// Returns the directories of partitions on a node's disks. A log that never had a record may have none.
pub fn log_directories(node: &Node) -> BTreeSet<PathBuf> {
    let files = disk::of(node.host, |disk| disk.files());
    let segments = files.iter().filter(|path| path.extension().is_some_and(|end| end == "log"));
    let directories = segments.filter_map(|path| path.parent()).filter(|path| !path.ends_with(".canary"));
    directories
        .filter(|path| path.parent().is_some_and(|above| above.ends_with("partitions")))
        .map(Into::into)
        .collect()
}
