//! The nodes of one cluster, and the rule that says which of them a fault may take data from.

use super::node::{Hold, Node, Port};
use crate::machine::host::Host;
use crate::machine::{self, trace};
use crate::plan::shape::{Roles, Shape};
use highwater_proto::admin::{DescribeClusterResponse, Liveness};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The time in which a ready node describes the cluster.
const DESCRIBE_TIMEOUT: Duration = Duration::from_millis(200);
const WHOLE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub struct Cluster {
    /// The hosts are named after it, as in `node-1`.
    pub name: String,
    pub shape: Shape,
    nodes: RefCell<Vec<Rc<Node>>>,
    retired: RefCell<Vec<(Host, Hold)>>,
    next_id: Cell<i32>,
    /// The cluster ports of the voters, as the config of a new node has them.
    controllers: RefCell<Vec<String>>,
    /// The nodes that may vote, while fewer than three are sure to. The quorum cannot spare any of them.
    needed_voters: RefCell<BTreeSet<i32>>,
    /// The node that may lack data which it has acknowledged, and the number of the faults that took it.
    at_risk: Cell<Option<(i32, usize)>>,
}

/// The permission to take data from one node.
pub struct Risk(Rc<Cluster>, Rc<Node>);

impl Cluster {
    /// Starts the nodes of a shape. Call it in the director's process, where the supervisors run.
    pub fn start(name: &str, shape: Shape) -> Rc<Cluster> {
        let nodes = Vec::from_iter((1..).zip(&shape.nodes).map(|(id, roles)| Node::new(name, id, *roles, &shape)));
        let voters = nodes.iter().filter(|node| node.roles != Roles::Broker);
        let needed_voters = voters.clone().map(|node| node.id).filter(|_| shape.voters() < 3).collect();
        let controllers = voters.map(as_controller).collect();
        let cluster = Cluster {
            name: name.to_string(),
            next_id: Cell::new(nodes.len() as i32 + 1),
            shape,
            nodes: RefCell::default(),
            retired: RefCell::default(),
            controllers: RefCell::new(controllers),
            needed_voters: RefCell::new(needed_voters),
            at_risk: Cell::new(None),
        };
        nodes.into_iter().for_each(|node| drop(cluster.adopt(node)));
        Rc::new(cluster)
    }

    /// Starts a further node on a new host. Call it in the director's process.
    pub fn add_node(&self, roles: Roles) -> Rc<Node> {
        self.adopt(Node::new(&self.name, self.next_id.replace(self.next_id.get() + 1), roles, &self.shape))
    }

    fn adopt(&self, node: Node) -> Rc<Node> {
        let node = Rc::new(node);
        node.write_config(&self.controllers.borrow(), &self.shape);
        tokio::task::spawn_local(node.clone().supervise());
        self.nodes.borrow_mut().push(node.clone());
        node
    }

    /// Takes a node out of the cluster for good. Its process is not started again once it has ended.
    pub fn retire(&self, node: &Rc<Node>) {
        self.retired.borrow_mut().push((node.host, node.hold_down()));
        self.nodes.borrow_mut().retain(|other| other.id != node.id);
    }

    /// Whether the host is or was a node of this cluster.
    pub fn has_had(&self, host: Host) -> bool {
        self.nodes.borrow().iter().any(|node| node.host == host) || self.retired.borrow().iter().any(|it| it.0 == host)
    }

    /// Follows a change of the voters. `certain` are sure to vote, and `possible` may, now or by a command under way.
    /// As the manual advises, the nodes' configs list the new voters from then on.
    pub fn set_voters(&self, certain: BTreeSet<i32>, possible: BTreeSet<i32>) {
        let listed = |except: i32| {
            let others = self.nodes().into_iter().filter(|node| possible.contains(&node.id) && node.id != except);
            Vec::from_iter(others.map(|node| as_controller(&node)))
        };
        if self.controllers.replace(listed(0)) != listed(0) && possible.len() > 1 {
            self.nodes().iter().for_each(|node| node.write_config(&listed(node.id), &self.shape));
        }
        self.needed_voters.replace(if certain.len() < 3 { possible } else { BTreeSet::new() });
    }

    /// Whether the quorum may lose its majority with this node.
    pub fn needs_vote_of(&self, node: i32) -> bool {
        self.needed_voters.borrow().contains(&node)
    }

    pub fn nodes(&self) -> Vec<Rc<Node>> {
        self.nodes.borrow().clone()
    }

    pub fn brokers(&self) -> Vec<Rc<Node>> {
        self.nodes.borrow().iter().filter(|node| node.is_broker()).cloned().collect()
    }

    pub fn node(&self, id: i32) -> Option<Rc<Node>> {
        self.nodes.borrow().iter().find(|node| node.id == id).cloned()
    }

    /// Returns the newest view that a ready node has of the cluster.
    pub async fn describe(&self) -> Option<DescribeClusterResponse> {
        let ready = self.nodes().into_iter().filter(|node| node.is_ready());
        let views = futures::future::join_all(ready.map(async |node| node.describe(DESCRIBE_TIMEOUT).await)).await;
        views.into_iter().flatten().max_by_key(|view| (view.image_index, view.term))
    }

    /// Returns the node that may lack acknowledged data.
    pub fn node_at_risk(&self) -> Option<i32> {
        self.at_risk.get().map(|(node, _)| node)
    }

    /// Asks to take data from a node. Each record and each vote is on two disks at least, so one node at a time may lose
    /// data, at any moment. A voter that the quorum cannot spare may not lose its metadata.
    pub fn risk(self: &Rc<Self>, node: &Rc<Node>, may_lose_metadata: bool) -> Option<Risk> {
        let (at_risk, faults) = self.at_risk.get().unwrap_or((node.id, 0));
        (at_risk == node.id && !(may_lose_metadata && self.needs_vote_of(node.id))).then(|| {
            self.at_risk.set(Some((node.id, faults + 1)));
            Risk(self.clone(), node.clone())
        })
    }
}

impl Risk {
    /// Lets other nodes lose data again, once this one has all its replicas and its vote back. Without this call, they
    /// never may.
    pub async fn end_when_whole(self) {
        let Risk(cluster, node) = self;
        while cluster.node(node.id).is_some() && !is_whole(&node).await {
            machine::sleep(WHOLE_CHECK_INTERVAL).await;
        }
        let left = cluster.at_risk.get().map(|(node, faults)| (node, faults - 1)).filter(|(_, faults)| *faults > 0);
        if left.is_none() {
            trace::tell(format_args!("{} is whole again", node.host));
            node.may_fail.set(false);
        }
        cluster.at_risk.set(left);
    }
}

fn as_controller(node: &Node) -> String {
    format!("{}@{}", node.id, node.address(Port::Cluster))
}

/// A ready node has registered since its loss, so its own view shows which replicas have caught up.
async fn is_whole(node: &Node) -> bool {
    let process = node.process();
    let Some(view) = (if node.is_ready() { node.describe(DESCRIBE_TIMEOUT).await } else { None }) else { return false };
    let is_in_sync =
        |own: &highwater_proto::admin::Node| own.in_sync == own.replicas && own.liveness() == Liveness::Alive;
    // A controller without partitions is ready before it has caught up, and its view may still show its lost identity.
    let members = Vec::from_iter(view.quorum.iter().filter(|member| member.node == node.id));
    let has_one_identity = view.commit_index == view.last_log_index
        && matches!(members[..], [member] if node.identity().contains(&member.directory_id));
    let are_replicas_whole = !node.is_broker() || view.nodes.iter().any(|own| own.id == node.id && is_in_sync(own));
    process == node.process() && view.stale_ms.is_none() && has_one_identity && are_replicas_whole
}
