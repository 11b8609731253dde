//! Everything that the checks know of a cluster.

use highwater_ids::BrokerId;
use highwater_metadata::event::IndexedEvent;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::status::QuorumMember;
use highwater_metadata::voters::report::QuorumReport;
use highwater_platform::address::is_loopback;
use highwater_proto::admin::{DirectoryFacts, NodeFacts, Severity, SlowFollower};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Facts {
    /// The node that examines, and its clock.
    pub me: i32,
    pub now_ms: i64,
    pub image: Arc<Image>,
    /// The age of the image, if this node has no quorum.
    pub stale_ms: Option<u64>,
    /// This node takes part in a recovery from a lost majority.
    pub is_recovering: bool,
    pub members: Vec<QuorumMember>,
    /// `None` if no controller has responded.
    pub report: Option<QuorumReport>,
    pub nodes: BTreeMap<BrokerId, NodeState>,
    /// The state of the examining node, if it has just started or is stopping.
    pub unsettled: Option<String>,
    /// The kept events of unplanned fences and unclean elections.
    pub failures: Vec<IndexedEvent>,
}

pub(crate) enum NodeState {
    Examined(Box<Examined>),
    /// The broker was fenced when the examination began, so it was not asked.
    Fenced,
    /// The process runs, but the threads that serve clients and the admin port are blocked.
    Blocked,
    Silent {
        reason: String,
    },
}

#[derive(Default)]
pub(crate) struct Examined {
    pub facts: NodeFacts,
    /// How far the node's clock is ahead of the examining node's, and the most by which that may be wrong.
    pub clock_offset_ms: i64,
    pub clock_error_ms: i64,
    /// The failure of the call to its admin port, if the facts came over the cluster port.
    pub admin_failure: Option<String>,
}

impl Facts {
    pub(crate) fn examined(&self) -> impl Iterator<Item = &Examined> {
        self.nodes.values().filter_map(|state| match state {
            NodeState::Examined(examined) => Some(&**examined),
            _ => None,
        })
    }

    pub(crate) fn of_nodes(&self) -> impl Iterator<Item = &NodeFacts> {
        self.examined().map(|examined| &examined.facts)
    }

    /// Returns the live brokers that any node knows to be slow.
    pub(crate) fn slow_brokers(&self) -> BTreeMap<BrokerId, &SlowFollower> {
        let named = self.of_nodes().flat_map(|node| &node.slow_followers).map(|slow| (BrokerId(slow.broker), slow));
        named.filter(|(broker, _)| self.image.is_alive(*broker)).collect()
    }

    pub(crate) fn responds(&self, node: BrokerId) -> bool {
        matches!(self.nodes.get(&node), Some(NodeState::Examined(_)))
    }

    /// Tells whether other copies may be stopped or dropped in favour of this broker's.
    pub(crate) fn is_sound(&self, broker: BrokerId) -> bool {
        match self.nodes.get(&broker) {
            Some(NodeState::Examined(examined)) => !examined.facts.directories.iter().any(DirectoryFacts::is_failing),
            _ => false,
        }
    }

    pub(crate) fn leads(&self, node: BrokerId) -> bool {
        self.image.partitions_on(node).any(|id| self.image.partition(id).is_some_and(|one| one.leader == Some(node)))
    }

    /// Tells whether all nodes reach each other over loopback, as those of `highwater dev` do.
    pub(crate) fn is_local(&self) -> bool {
        self.members.iter().all(|member| is_loopback(&member.address))
    }

    /// Returns the severity of a problem that matters in production, and not in a cluster for trying things out.
    pub(crate) fn warning_unless_local(&self) -> Severity {
        if self.is_local() { Severity::Note } else { Severity::Warning }
    }
}
