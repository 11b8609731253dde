//! Makes the planned faults in the cluster, and ends them.

use super::plan::{Calls, Fault};
use super::power::PowerCut;
use crate::admin::proto::{DescribeClusterResponse, Liveness, QuorumMember};
use crate::admin::{Admin, REPLICAS};
use crate::chance::Random;
use crate::cluster::cli::Cli;
use crate::cluster::disk::{self, Damage};
use crate::cluster::layout::NodeId;
use crate::cluster::network::Cuts;
use crate::cluster::nodes::Nodes;
use crate::history::Place;
use crate::mode::Mode;
use crate::store::{Outage, Store};
use crate::workload::progress::Progress;
use crate::workload::topics::Places;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// All replicas must be in sync before a fault takes data. If they are not within this time, the fault is left out.
const IN_SYNC_WITHIN: Duration = Duration::from_secs(25);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const ASK: Duration = Duration::from_millis(1_000);
/// A node whose disk fails must end within this time. At the load's rate it writes something long before.
const ENDS_WITHIN: Duration = Duration::from_secs(10);
/// A wiped node has this long to join again before its disk is filled. On a full disk the node could not begin anew,
/// and would rightly end with an error.
const MEMBER_WITHIN: Duration = Duration::from_secs(5);
/// Undoing an operator's change is tried again for this long.
const UNDO_WITHIN: Duration = Duration::from_secs(30);

pub struct TestedCluster {
    pub nodes: Nodes,
    pub admin: Admin,
    pub cli: Cli,
    pub places: Places,
    pub power: Option<Box<dyn PowerCut>>,
    pub chance: Random,
    /// Whether the power of all nodes was cut at once.
    pub page_cache_lost: bool,
    /// The progress of the cluster's present clients.
    pub progress: Arc<Progress>,
    pub mode: Mode,
    pub store: Option<Store>,
    drained: BTreeSet<NodeId>,
    removed: BTreeSet<NodeId>,
    /// Places with fewer replicas than they should have, and the replicas that they have.
    reduced: BTreeMap<usize, Vec<NodeId>>,
    /// Nodes whose disks fail. They must end by themselves.
    failing_disks: BTreeSet<NodeId>,
    /// Nodes that were started with empty folders, with the folders that voted before. Their votes must pass to the
    /// new folders.
    replaced: BTreeMap<NodeId, Option<String>>,
}

/// The outcome of beginning a fault.
#[derive(Debug, PartialEq, Eq)]
pub enum Begun {
    /// The fault has begun. The text has details for the log.
    Done(String),
    /// The fault was left out. The text is the reason.
    LeftOut(String),
}

impl TestedCluster {
    pub fn new(
        nodes: Nodes,
        admin: Admin,
        cli: Cli,
        places: Places,
        power: Option<Box<dyn PowerCut>>,
        chance: Random,
        progress: Arc<Progress>,
    ) -> TestedCluster {
        let (drained, removed, reduced) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
        let (failing_disks, replaced) = (BTreeSet::new(), BTreeMap::new());
        TestedCluster {
            nodes,
            admin,
            cli,
            places,
            power,
            chance,
            page_cache_lost: false,
            progress,
            mode: Mode::Single,
            store: None,
            drained,
            removed,
            reduced,
            failing_disks,
            replaced,
        }
    }

    pub fn begin(&mut self, fault: &Fault) -> anyhow::Result<Begun> {
        if fault.kind().takes_data() && !self.in_sync_within(IN_SYNC_WITHIN) {
            return Ok(Begun::LeftOut("the replicas were not in sync in time".to_string()));
        }
        let done = match fault {
            Fault::Kill(node) => self.nodes.kill(*node).map(|()| String::new())?,
            Fault::Term(node) => self.nodes.ask_to_stop(*node).map(|()| String::new())?,
            Fault::Pause(node) => self.nodes.pause(*node).map(|()| String::new())?,
            Fault::Cut(_, cuts) => self.nodes.cut(cuts).map(|()| String::new())?,
            Fault::KillAll => self.kill_all().map(|()| String::new())?,
            Fault::DiskFull(node) if !self.is_member_within(*node, MEMBER_WITHIN) => {
                return Ok(Begun::LeftOut(format!("node {node} has not joined the cluster with its data folder yet")));
            }
            Fault::DiskFull(node) => disk::fill(&self.nodes.layout, *node).map(|()| String::new())?,
            Fault::Truncate(node) => self.damage(*node, Damage::Truncate)?,
            Fault::Flip(node) => self.damage(*node, Damage::Flip)?,
            Fault::Wipe(node) => {
                self.nodes.kill(*node)?;
                disk::wipe(&self.nodes.layout, *node).map(|()| String::new())?
            }
            Fault::DiskError(node, calls) => {
                self.failing_disks.insert(*node);
                self.break_disk(*node, Some(*calls)).map(|()| String::new())?
            }
            Fault::PowerCut(node) => self.cut_power(&[*node])?,
            Fault::PowerCutAll => {
                self.page_cache_lost = true;
                self.progress.no_page_cache.store(true, Ordering::Relaxed);
                let all: Vec<NodeId> = self.nodes.layout.ids().collect();
                self.cut_power(&all)?
            }
            Fault::HangMember => {
                self.progress.hung.store(true, Ordering::Relaxed);
                String::new()
            }
            Fault::Store(outage) => {
                self.set_outage(Some(*outage));
                String::new()
            }
            Fault::Drain(node) => {
                self.drained.insert(*node);
                return Ok(operator_outcome(self.cli.drain(*node)));
            }
            Fault::Reassign { place, replicas } => {
                let place = self.used_place(*place);
                if replicas.len() < REPLICAS {
                    self.reduced.insert(place, replicas.clone());
                }
                let name = &self.places.names[place];
                return Ok(operator_outcome(self.cli.reassign(&name.topic, name.partition, replicas)));
            }
            Fault::Quorum(node) => {
                self.removed.insert(*node);
                return Ok(operator_outcome(self.cli.quorum_remove(*node)));
            }
        };
        Ok(Begun::Done(done))
    }

    /// Ends a fault. Returns a complaint if something went wrong.
    pub fn end(&mut self, fault: &Fault) -> anyhow::Result<Option<String>> {
        match fault {
            Fault::Term(node) => {
                let clean = self.nodes.stopped(*node)?;
                self.nodes.start_node(*node)?;
                return Ok((!clean).then(|| format!("node {node} did not stop cleanly after SIGTERM")));
            }
            Fault::DiskError(node, _) => return self.replace_disk(*node),
            Fault::Pause(node) => self.nodes.resume(*node)?,
            Fault::Cut(..) => self.nodes.cut(&Cuts::new())?,
            Fault::DiskFull(node) => disk::free(&self.nodes.layout, *node)?,
            Fault::KillAll | Fault::PowerCutAll => {
                for node in self.nodes.layout.ids() {
                    self.nodes.start_node(node)?;
                }
                if *fault == Fault::PowerCutAll {
                    return Ok(self.delete_page_cache_topics());
                }
            }
            Fault::Kill(node)
            | Fault::Truncate(node)
            | Fault::Flip(node)
            | Fault::Wipe(node)
            | Fault::PowerCut(node) => self.nodes.start_node(*node)?,
            // Other nodes may be down now. A change that cannot be undone yet is undone at the end of the round.
            Fault::Drain(_) | Fault::Quorum(_) => drop(self.try_undo()),
            Fault::HangMember => self.progress.hung.store(false, Ordering::Relaxed),
            Fault::Store(_) => self.set_outage(None),
            Fault::Reassign { place, .. } => drop(self.restore_replicas(self.used_place(*place))),
        }
        Ok(None)
    }

    /// Heals everything. Returns a complaint if something went wrong.
    pub fn heal(&mut self) -> anyhow::Result<Option<String>> {
        for node in self.failing_disks.clone() {
            if let Some(complaint) = self.replace_disk(node)? {
                return Ok(Some(complaint));
            }
        }
        self.set_outage(None);
        self.nodes.heal()?;
        Ok(self.undo_operator())
    }

    fn set_outage(&self, outage: Option<Outage>) {
        if let Some(store) = &self.store {
            store.set_outage(outage);
        }
    }

    /// Whether clients still write to the place, so that it is read back at the end.
    pub fn is_used(&self, place: Place) -> bool {
        !(self.page_cache_lost && self.places.names[usize::from(place)].page_cache)
    }

    /// Returns this place or, if its topic had to be deleted, the next one that is used.
    fn used_place(&self, place: usize) -> usize {
        let used = |place: &usize| Place::try_from(*place).is_ok_and(|place| self.is_used(place));
        (place..self.places.names.len()).chain(0..place).find(used).unwrap_or(place)
    }

    /// Deletes the page-cache topics after the power of all nodes was cut. No replica is known to have every acked
    /// record, so these topics rightly stay without a leader until a person gives them up.
    fn delete_page_cache_topics(&mut self) -> Option<String> {
        let until = Instant::now() + UNDO_WITHIN;
        let mut left: BTreeSet<String> =
            self.places.names.iter().filter(|name| name.page_cache).map(|name| name.topic.clone()).collect();
        while Instant::now() < until {
            left.retain(|topic| !self.nodes.layout.ids().any(|node| self.admin.delete(node, topic, ASK)));
            if left.is_empty() {
                return None;
            }
            std::thread::sleep(LOOK_EVERY);
        }
        Some(format!("these topics could not be deleted within {UNDO_WITHIN:?} after the power came back: {left:?}"))
    }

    fn kill_all(&mut self) -> anyhow::Result<()> {
        self.nodes.layout.ids().try_for_each(|node| self.nodes.kill(node))
    }

    fn damage(&mut self, node: NodeId, how: Damage) -> anyhow::Result<String> {
        self.nodes.kill(node)?;
        Ok(disk::damage(&self.nodes.layout, node, how, &mut self.chance)?.join(", "))
    }

    fn cut_power(&mut self, nodes: &[NodeId]) -> anyhow::Result<String> {
        for node in nodes {
            self.nodes.kill(*node)?;
        }
        let Some(power) = &self.power else { return Ok("without a power-cut layer, no write is undone".to_string()) };
        let mut reports = Vec::new();
        for node in nodes {
            let seed = self.chance.number();
            reports.push(power.rewind(&self.nodes.layout, *node, seed)?);
        }
        Ok(reports.join("; "))
    }

    /// Whether the node's disk fails. Such a node ends by itself, and must not be started before the disk is mended.
    pub fn has_failing_disk(&self, node: NodeId) -> bool {
        self.failing_disks.contains(&node)
    }

    fn break_disk(&mut self, node: NodeId, calls: Option<Calls>) -> anyhow::Result<()> {
        match &self.power {
            Some(power) => power.break_disk(&self.nodes.layout, node, calls),
            None => Ok(()),
        }
    }

    /// Returns the data folder that the node votes with, as the other nodes see it.
    fn voting_folder(&self, node: NodeId) -> Option<String> {
        let others = self.nodes.layout.ids().filter(|other| *other != node);
        let mut reports = others.filter_map(|other| self.admin.describe(other, false, ASK));
        let voter = |m: &&QuorumMember| m.voter && m.node == i32::from(node);
        reports.find_map(|answer| answer.quorum.iter().find(voter).map(|m| m.directory_id.clone()))
    }

    /// Replaces a failed disk as an operator does: the node has ended, its disk is replaced or well again, and it is
    /// started. A node that may have lost metadata must refuse to start; then its message is followed.
    fn replace_disk(&mut self, node: NodeId) -> anyhow::Result<Option<String>> {
        let ended = self.nodes.failed_within(node, ENDS_WITHIN)?;
        self.nodes.kill(node)?;
        self.break_disk(node, None)?;
        let is_lossy = disk::has_lossy_metadata(&self.nodes.layout, node);
        if let Some(power) = &self.power {
            power.lose(&self.nodes.layout, node, self.chance.number())?;
        }
        self.nodes.start_node(node)?;
        let mut complaint = (!ended).then(|| format!("node {node} did not end after its disk failed"));
        if is_lossy {
            if !self.nodes.failed_within(node, ENDS_WITHIN)? {
                complaint = Some(format!("node {node} started, although it may have lost metadata"));
            }
            self.nodes.kill(node)?;
            let voted = self.voting_folder(node);
            disk::wipe(&self.nodes.layout, node)?;
            self.nodes.start_node(node)?;
            self.replaced.insert(node, voted);
        }
        self.failing_disks.remove(&node);
        Ok(complaint)
    }

    /// Undoes the operator's changes: drained brokers, removed voters and removed replicas come back. Returns a
    /// complaint if one of them does not.
    pub fn undo_operator(&mut self) -> Option<String> {
        let until = Instant::now() + UNDO_WITHIN;
        loop {
            let refused = self.try_undo();
            if refused.is_none() || Instant::now() >= until {
                return refused;
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    fn try_undo(&mut self) -> Option<String> {
        let (drained, removed) = (self.drained.clone(), self.removed.clone());
        let mut refused = None;
        for (node, voted) in self.replaced.clone() {
            let asked = self.cli.quorum_replace(node);
            // The vote also passes to the new folder by itself, a little later. So an error counts only until then.
            match asked {
                Err(error) if self.voting_folder(node).is_none_or(|folder| Some(folder) == voted) => {
                    refused = Some(format!("cannot pass the vote of node {node} to its new folder: {error:#}"));
                }
                _ => drop(self.replaced.remove(&node)),
            }
        }
        for node in drained {
            match self.cli.undrain(node) {
                Ok(_) => drop(self.drained.remove(&node)),
                Err(error) => refused = Some(format!("cannot undrain broker {node}: {error:#}")),
            }
        }
        for node in removed {
            match self.cli.quorum_add(node) {
                Ok(_) => drop(self.removed.remove(&node)),
                Err(error) => refused = Some(format!("cannot make node {node} a voter again: {error:#}")),
            }
        }
        for place in self.reduced.keys().copied().collect::<Vec<_>>() {
            refused = self.restore_replicas(place).or(refused);
        }
        refused
    }

    /// Gives a partition all its replicas again, with the missing ones last. Returns a complaint if that is refused.
    fn restore_replicas(&mut self, place: usize) -> Option<String> {
        let mut replicas = self.reduced.get(&place)?.clone();
        let name = &self.places.names[place];
        if !(self.page_cache_lost && name.page_cache) {
            let missing: Vec<NodeId> = self.nodes.layout.ids().filter(|node| !replicas.contains(node)).collect();
            replicas.extend(missing.iter().take(REPLICAS - replicas.len()));
            if let Err(error) = self.cli.reassign(&name.topic, name.partition, &replicas) {
                return Some(format!("cannot move {name} to brokers {replicas:?}: {error:#}"));
            }
        }
        self.reduced.remove(&place);
        None
    }

    fn is_member_within(&self, node: NodeId, deadline: Duration) -> bool {
        let until = Instant::now() + deadline;
        loop {
            if disk::is_member(&self.nodes.layout, node) {
                return true;
            }
            if Instant::now() >= until {
                return false;
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    pub fn in_sync_within(&self, deadline: Duration) -> bool {
        let until = Instant::now() + deadline;
        loop {
            if self.out_of_sync().is_none() {
                return true;
            }
            if Instant::now() >= until {
                return false;
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    /// Describes what each node knows now, for a complaint: the controller, its term, how far its metadata has come,
    /// and how many partitions have no leader.
    pub fn describe_nodes(&self) -> String {
        let reports = self.nodes.layout.ids().map(|node| match self.admin.describe(node, false, ASK) {
            Some(answer) => format!("node {node} {}", describe_view(&answer)),
            None => format!("node {node} does not answer"),
        });
        reports.collect::<Vec<_>>().join("; ")
    }

    /// Returns `None` once every node sees every partition led, with all its replicas in sync. Before that, returns
    /// what is missing.
    pub fn out_of_sync(&self) -> Option<String> {
        for node in self.nodes.layout.ids() {
            let Some(answer) = self.admin.describe(node, false, ASK) else {
                return Some(format!("node {node} does not answer"));
            };
            let partitions = answer.partitions.unwrap_or_default();
            let brokers = answer.nodes.iter().filter(|node| node.broker).count();
            if brokers < usize::from(self.nodes.layout.nodes)
                || answer.nodes.iter().any(|node| node.broker && node.liveness() != Liveness::Alive)
            {
                return Some(format!("node {node} does not see all brokers alive"));
            }
            // A wiped controller votes again only under its new identity. If another one is wiped before that, the
            // majority's metadata is gone for good.
            let lives =
                |m: &&QuorumMember| answer.nodes.iter().any(|n| n.id == m.node && n.directory_id == m.directory_id);
            if let Some(lost) = answer.quorum.iter().filter(|m| m.voter).find(|m| !lives(m)) {
                return Some(format!("node {node} still sees a vote of the lost data folder of node {}", lost.node));
            }
            let voters = answer.quorum.iter().filter(|m| m.voter).count();
            if voters < usize::from(self.nodes.layout.voters()) {
                return Some(format!("node {node} sees only {voters} voters"));
            }
            if partitions.without_leader + partitions.under_replicated > 0 {
                return Some(format!(
                    "node {node} sees {} of {} partitions without a leader, {} not fully in sync",
                    partitions.without_leader, partitions.total, partitions.under_replicated
                ));
            }
        }
        None
    }
}

fn describe_view(answer: &DescribeClusterResponse) -> String {
    let controller = answer.controller.map_or("none".to_string(), |node| node.to_string());
    let partitions = answer.partitions.unwrap_or_default();
    let alive = answer.nodes.iter().filter(|node| node.broker && node.liveness() == Liveness::Alive).count();
    format!(
        "knows: controller {controller} in term {}, {} of {} committed entries applied, {alive} brokers alive, {} of {} \
         partitions without a leader, {} not fully in sync",
        answer.term,
        answer.applied_index,
        answer.commit_index,
        partitions.without_leader,
        partitions.total,
        partitions.under_replicated
    )
}

/// Returns the outcome of an operator's command. A refusal is nothing wrong, because the cluster may be busy with
/// something else.
fn operator_outcome(result: anyhow::Result<String>) -> Begun {
    match result {
        Ok(output) => Begun::Done(output.lines().last().unwrap_or_default().trim().to_string()),
        Err(error) => Begun::LeftOut(format!("{error:#}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::proto::PartitionCounts;

    #[test]
    fn a_nodes_view_is_described_in_words() {
        let partitions = PartitionCounts { total: 12, without_leader: 4, under_replicated: 7, ..Default::default() };
        let answer = DescribeClusterResponse {
            term: 9,
            applied_index: 40,
            commit_index: 41,
            partitions: Some(partitions),
            ..Default::default()
        };
        assert_eq!(
            describe_view(&answer),
            "knows: controller none in term 9, 40 of 41 committed entries applied, 0 brokers alive, 4 of 12 partitions \
             without a leader, 7 not fully in sync"
        );
        assert!(
            describe_view(&DescribeClusterResponse { controller: Some(2), ..answer })
                .contains("controller 2 in term 9")
        );
    }
}
