//! Moves replicas between the log directories of one broker, and finds them on its disks.

use super::state::Operator;
use crate::clients::client::Client;
use crate::cluster::node::Node;
use crate::machine::process::ProcessId;
use crate::plan::fault::Kind;
use crate::report;
use crate::workloads::commands::view::{directory_name, is_moving, log_directories};
use highwater_client::messages::{text, topic_name};
use kafka_protocol::messages::AlterReplicaLogDirsRequest;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// A broker, and the name of a replica's directory.
type Replica = (i32, String);

pub struct DirectoryMoves {
    client: Rc<Client>,
    /// The moves that a process has accepted, with their targets.
    begun: BTreeMap<Replica, (Rc<Node>, Option<ProcessId>, PathBuf)>,
    /// The replicas for which a request may still arrive.
    open: BTreeSet<Replica>,
}

impl DirectoryMoves {
    pub fn new(operator: &Operator) -> DirectoryMoves {
        let client = Client::new(&operator.run.cluster, "operator-directories");
        DirectoryMoves { client, begun: BTreeMap::new(), open: BTreeSet::new() }
    }

    pub async fn begin(&mut self, operator: &mut Operator) {
        let Some((topic, partition)) = operator.choose_partition(|partition| !is_moving(partition)) else { return };
        let Some(node) = operator.run.cluster.node(*operator.sender.chance.choose(&partition.replicas)) else { return };
        let path = format!("/{}", operator.sender.chance.choose(&node.disks[1..]));
        let moved = AlterReplicaLogDirTopic::default().with_name(topic_name(&topic));
        let moved = vec![moved.with_partitions(vec![partition.partition])];
        let directory = AlterReplicaLogDir::default().with_path(text(&path)).with_topics(moved);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]);
        let (client, broker, process, name) = (self.client.clone(), node.id, node.process(), topic.clone());
        client.tell(format_args!("moves {topic}-{} to {path} on {}", partition.partition, node.host));
        let response = operator.run.spawn_client(0, async move {
            // The client learns the brokers' addresses with the leader.
            client.forget_leader(&name, 0);
            let _ = client.leader(&name, 0).await;
            client.call(broker, 2, &request, REQUEST_TIMEOUT).await
        });
        let code = response.await.ok().and_then(|response| Some(response.results.first()?.partitions[0].error_code));
        let replica = (broker, directory_name(&operator.view.topics[&topic], partition.partition));
        self.begun.remove(&replica);
        // A move ends without a word if its disk fills up or fails.
        let has_good_disks = ![Kind::FullDisk, Kind::FailingDisk].iter().any(|kind| operator.run.plan.has_fault(*kind));
        match code {
            None => _ = self.open.insert(replica),
            Some(0) if has_good_disks && !self.open.contains(&replica) => {
                self.begun.insert(replica, (node, process, path.into()));
            }
            Some(_) => {}
        }
        operator.verify().await;
    }

    /// Forgets the moves that are complete, and those whose process or replica is gone. Returns a move that is left.
    pub fn check(&mut self, operator: &Operator) -> Result<(), String> {
        self.begun.retain(|(broker, name), (node, process, target)| {
            let mut own = operator.view.partitions().filter(|(_, at)| at.replicas.contains(broker) && !is_moving(at));
            if node.process() != *process || !own.any(|(topic, at)| directory_name(topic, at.partition) == *name) {
                return false;
            }
            let copies = Vec::from_iter(log_directories(node).into_iter().filter(|path| path.ends_with(name)));
            let is_complete = matches!(&copies[..], [copy] if copy.starts_with(&*target));
            report::count("moves between directories verified", is_complete.into());
            !is_complete && !copies.is_empty()
        });
        self.begun.iter().next().map_or(Ok(()), |(replica, (.., to))| Err(format!("{replica:?} is not in {to:?}")))
    }
}
