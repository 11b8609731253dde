//! Decides for each node whether it can stop. Each verdict assumes that no other node stops.

use super::roll_call::is_silent;
use highwater_ids::BrokerId;
use highwater_metadata::voters::rules::LEARNER_LAG_MAX;
use highwater_proto::admin::{CanStopResponse, DescribeQuorumResponse, FindProblemsResponse};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// The most partitions that one reason names.
const EXAMPLES_MAX: usize = 5;

/// The node can stop without harm if neither field is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StopVerdict {
    /// Other nodes are down or behind, and this one is needed until they are back.
    pub must_wait: bool,
    /// A partition or the quorum needs this node even while all nodes are well.
    pub causes_downtime: bool,
}

impl StopVerdict {
    pub fn can_stop(self, allow_downtime: bool) -> bool {
        !self.must_wait && (allow_downtime || !self.causes_downtime)
    }

    /// Judges a set of `size` replicas or voters that needs `minimum` of them, and would keep `remaining`.
    fn of(size: usize, minimum: usize, remaining: usize) -> StopVerdict {
        let is_short = remaining < minimum;
        StopVerdict { must_wait: is_short && remaining + 1 < size, causes_downtime: is_short && size <= minimum }
    }
}

/// A partition that has a leader. No stop makes a partition without one worse.
pub struct LedPartition<'a> {
    pub topic: &'a str,
    pub number: i32,
    pub isr: &'a [BrokerId],
    /// The replication factor, without the extra replicas of a reassignment.
    pub replicas: usize,
    pub min_isr: usize,
}

/// The obstacles to the stop of each node. Complete once all partitions are added.
pub struct StopDecision {
    /// Brokers with replicas that would leave the ISR with the next record, and those with only such replicas.
    refusing_brokers: Vec<i32>,
    wholly_refusing_brokers: Vec<i32>,
    slow_brokers: Vec<i32>,
    live_nodes: BTreeSet<i32>,
    nodes: BTreeMap<i32, Obstacles>,
}

#[derive(Default)]
struct Obstacles {
    quorum: StopVerdict,
    degraded: PartitionList,
    without_spare: PartitionList,
}

#[derive(Default)]
struct PartitionList {
    count: usize,
    examples: Vec<String>,
}

impl StopDecision {
    /// `report` comes from a roll call. `brokers` tells for each registered broker whether it is neither fenced nor
    /// shutting down. Brokers and partitions must be at least as new as the report.
    pub fn new(report: &DescribeQuorumResponse, brokers: &BTreeMap<i32, bool>) -> StopDecision {
        // A broker that stops cleanly is fenced before its process ends, so its vote is about to go too.
        let live: Vec<_> = (report.members.iter())
            .filter(|member| !is_silent(report, member))
            .filter(|member| brokers.get(&member.node) != Some(&false))
            .collect();
        let all = report.members.iter().map(|member| member.node).chain(brokers.keys().copied());
        let mut nodes: BTreeMap<i32, Obstacles> = all.map(|node| (node, Obstacles::default())).collect();
        let voters: Vec<_> = report.members.iter().filter(|member| member.voter).collect();
        for voter in voters.iter().filter(|voter| !is_silent(report, voter)) {
            let others = live.iter().filter(|other| other.voter && other.node != voter.node);
            let remaining = others.filter(|other| other.lag.is_some_and(|lag| lag <= LEARNER_LAG_MAX)).count();
            nodes.entry(voter.node).or_default().quorum =
                StopVerdict::of(voters.len(), voters.len() / 2 + 1, remaining);
        }
        StopDecision {
            live_nodes: live.iter().map(|member| member.node).collect(),
            nodes,
            refusing_brokers: Vec::new(),
            wholly_refusing_brokers: Vec::new(),
            slow_brokers: Vec::new(),
        }
    }

    /// Call this before partitions are added. A broker that was not examined stands in for nobody.
    pub fn consider_disks(&mut self, health: FindProblemsResponse) {
        let FindProblemsResponse { sound_brokers, refusing_brokers, wholly_refusing_brokers, .. } = health;
        self.slow_brokers = health.slow_brokers;
        self.live_nodes.retain(|node| sound_brokers.contains(node) || refusing_brokers.contains(node));
        (self.refusing_brokers, self.wholly_refusing_brokers) = (refusing_brokers, wholly_refusing_brokers);
    }

    pub fn add(&mut self, partition: &LedPartition<'_>) {
        for broker in partition.isr {
            let others = partition.isr.iter().filter(|other| *other != broker && self.live_nodes.contains(&other.0));
            // A broker that takes no record may stop beside others that refuse, because its repair may need a restart.
            let takes_nothing = self.wholly_refusing_brokers.contains(&broker.0);
            let others = others.filter(|other| takes_nothing || !self.refusing_brokers.contains(&other.0));
            let verdict = StopVerdict::of(partition.replicas, partition.min_isr, others.count());
            if verdict.must_wait {
                self.nodes.entry(broker.0).or_default().degraded.add(partition);
            }
            if verdict.causes_downtime {
                self.nodes.entry(broker.0).or_default().without_spare.add(partition);
            }
        }
    }

    pub fn verdicts(&self) -> BTreeMap<i32, StopVerdict> {
        self.nodes.iter().map(|(node, obstacles)| (*node, obstacles.verdict())).collect()
    }

    /// Returns the verdict on one node, with its reasons.
    pub fn response(&self, node: i32, allow_downtime: bool) -> Result<CanStopResponse, Status> {
        let obstacles = self.nodes.get(&node).ok_or_else(|| Status::not_found(format!("there is no node {node}")))?;
        let Obstacles { quorum, degraded, without_spare } = obstacles;
        let no_majority = |why: &str| format!("without its vote the metadata quorum would have no majority, {why}");
        let slow = self.slow_brokers.iter().filter(|slow| degraded.count > 0 && **slow != node).map(|slow| {
            format!(
                "broker {slow} is slow and is kept out of sync, so repair it, or let it stand in with \
                `highwater broker drain {node}`"
            )
        });
        let reasons = [
            quorum.must_wait.then(|| no_majority("because other voters are down or behind")),
            quorum.causes_downtime.then(|| no_majority("because there are fewer than three voters")),
            degraded.reason("because other replicas are down or out of sync, or have a bad disk"),
            without_spare.reason("because the replication factor leaves no replica to spare"),
        ];
        let verdict = obstacles.verdict();
        Ok(CanStopResponse {
            can_stop: verdict.can_stop(allow_downtime),
            must_wait: verdict.must_wait,
            causes_downtime: verdict.causes_downtime,
            reasons: reasons.into_iter().flatten().chain(slow).collect(),
        })
    }
}

impl Obstacles {
    fn verdict(&self) -> StopVerdict {
        StopVerdict {
            must_wait: self.quorum.must_wait || self.degraded.count > 0,
            causes_downtime: self.quorum.causes_downtime || self.without_spare.count > 0,
        }
    }
}

impl PartitionList {
    fn add(&mut self, partition: &LedPartition<'_>) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(format!("{}-{}", partition.topic, partition.number));
        }
    }

    fn reason(&self, why: &str) -> Option<String> {
        let more = match self.count - self.examples.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        (self.count > 0)
            .then(|| format!("{}{more} would be below min.insync.replicas, {why}", self.examples.join(", ")))
    }
}
