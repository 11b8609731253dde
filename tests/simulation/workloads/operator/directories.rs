//! Moves replicas between the log directories of one broker, and finds them on its disks.

use super::state::Operator;
use crate::clients::client::Client;
use crate::cluster::node::Node;
use crate::machine::disk::Renamed;
use crate::machine::process::{Death, ProcessId};
use crate::machine::{self, seam};
use crate::plan::fault::Kind;
use crate::report;
use crate::run::Phase;
use crate::workloads::commands::view::{directory_name, is_moving, log_directories};
use highwater_client::messages::{text, topic_name};
use kafka_protocol::messages::AlterReplicaLogDirsRequest;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const NO_SPACE: [&str; 4] = ["No space left", "no storage space", "has room for only", "is full"];

/// A broker, and the name of a replica's directory.
type Replica = (i32, String);

/// A move that a process has accepted.
struct Move {
    node: Rc<Node>,
    process: Option<ProcessId>,
    target: PathBuf,
    asked_at: Duration,
    /// The partition as the node's log names it.
    subject: String,
}

pub struct DirectoryMoves {
    client: Rc<Client>,
    begun: BTreeMap<Replica, Move>,
    /// The replicas for which a request may still arrive.
    open: BTreeSet<Replica>,
}

impl DirectoryMoves {
    pub fn new(operator: &Operator) -> DirectoryMoves {
        let client = Client::new(&operator.run.cluster, "operator-directories");
        DirectoryMoves { client, begun: BTreeMap::new(), open: BTreeSet::new() }
    }

    /// Asks for a move, and sometimes for a second one of the same replica, which replaces the first.
    pub async fn begin(&mut self, operator: &mut Operator) {
        let Some((topic, partition)) = operator.choose_partition(|partition| !is_moving(partition)) else { return };
        let Some(node) = operator.run.cluster.node(*operator.sender.chance.choose(&partition.replicas)) else { return };
        crash_soon(operator, &node);
        self.request(operator, &node, &topic, partition.partition).await;
        if operator.sender.chance.one_in(2) {
            operator.sender.pause(600).await;
            self.request(operator, &node, &topic, partition.partition).await;
        }
        operator.verify().await;
    }

    async fn request(&mut self, operator: &mut Operator, node: &Rc<Node>, topic: &str, partition: i32) {
        let path = format!("/{}", operator.sender.chance.choose(&node.disks[1..]));
        let moved = AlterReplicaLogDirTopic::default().with_name(topic_name(topic));
        let moved = vec![moved.with_partitions(vec![partition])];
        let directory = AlterReplicaLogDir::default().with_path(text(&path)).with_topics(moved);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]);
        let (client, broker, process, name) = (self.client.clone(), node.id, node.process(), topic.to_string());
        client.tell(format_args!("moves {topic}-{partition} to {path} on {}", node.host));
        let (asked_at, subject) = (machine::now(), format!("Partition({topic}-{partition})"));
        let response = operator.run.spawn_client(0, async move {
            // The client learns the brokers' addresses with the leader.
            let _ = client.leader(&name, 0).await;
            client.call(broker, 2, &request, REQUEST_TIMEOUT).await
        });
        let code = response.await.ok().and_then(|response| Some(response.results.first()?.partitions[0].error_code));
        let replica = (broker, directory_name(&operator.view.topics[topic], partition));
        self.begun.remove(&replica);
        match code {
            None => _ = self.open.insert(replica),
            Some(0) if !self.open.contains(&replica) => {
                self.begun
                    .insert(replica, Move { node: node.clone(), process, target: path.into(), asked_at, subject });
            }
            Some(_) => {}
        }
    }

    /// Forgets the moves that are complete, and those whose process or replica is gone. Returns a move that is left.
    pub fn check(&mut self, operator: &Operator) -> Result<(), String> {
        self.begun.retain(|(broker, name), Move { node, process, target, asked_at, subject }| {
            let mut own = operator.view.partitions().filter(|(_, at)| at.replicas.contains(broker) && !is_moving(at));
            if node.process() != *process || !own.any(|(topic, at)| directory_name(topic, at.partition) == *name) {
                return false;
            }
            let copies = Vec::from_iter(log_directories(node).into_iter().filter(|path| path.ends_with(name)));
            let is_complete = matches!(&copies[..], [copy] if copy.starts_with(&*target));
            report::count("moves between directories verified", is_complete.into());
            // A broker gives up a move for which the disk has no space, and tells the operator to ask again.
            let lacks_space =
                |line: &str| line.contains(&*subject) && NO_SPACE.iter().any(|words| line.contains(words));
            let failures = seam::lines_since("move between directories failed", *asked_at);
            if !is_complete && failures.iter().any(|(host, line)| *host == node.host && lacks_space(line)) {
                report::excuse("move between directories without space");
                return false;
            }
            !is_complete && !copies.is_empty()
        });
        self.begun.iter().next().map_or(Ok(()), |(replica, it)| Err(format!("{replica:?} is not in {:?}", it.target)))
    }
}

/// Lets some nodes die in the middle of the move, if the plan has such deaths. Its own would hardly ever meet a move.
fn crash_soon(operator: &mut Operator, node: &Node) {
    let (run, chance) = (&operator.run, &mut operator.sender.chance);
    let (kind, death) = *chance.choose(&[(Kind::Kill, Death::Kill), (Kind::PowerCut, Death::PowerCut)]);
    let takes_data = death == Death::PowerCut && run.cluster.shape.is_page_cache();
    let is_wanted = run.phase() == Phase::Faults && run.plan.has_fault(kind) && !takes_data && chance.one_in(2);
    if let Some(process) = node.process().filter(|_| is_wanted) {
        report::count_fault(kind);
        match chance.one_in(2) {
            true => process.die_after_rename(Renamed::Directory, chance.between(0, 20), death),
            false => process.die_after(chance.between(1, 60), death),
        }
    }
}
