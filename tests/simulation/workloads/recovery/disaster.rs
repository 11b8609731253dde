//! Loses a majority of the voters, and brings those nodes back afterwards.

use crate::cluster::Cluster;
use crate::cluster::node::{Hold, Node};
use crate::faults::unrest;
use crate::machine::network::{self, LinkFault};
use crate::machine::process::Death;
use crate::machine::{self, disk, trace};
use crate::plan::fault::Kind;
use crate::report::{self, fail};
use crate::run::within;
use chaos_checker::chance::Random;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const RETIRING_MAX: Duration = Duration::from_secs(30);
const LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// A survivor that runs from one look to the next has had the time to start, and to call the blank nodes.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// A blank node remembers a call for five seconds, so a shorter silence lets it form no cluster.
const SILENCE_MAX: Duration = Duration::from_secs(3);

pub struct Disaster {
    cluster_id: String,
    pub survivors: Vec<Rc<Node>>,
    pub lost: Vec<Rc<Node>>,
    /// The worst case: the lost nodes are only cut off, and serve during the recovery.
    is_split: bool,
    is_page_cache: bool,
    /// The lost nodes that are down, with their old disks.
    down: RefCell<BTreeMap<i32, Hold>>,
}

impl Disaster {
    pub fn choose(
        cluster: &Cluster,
        cluster_id: String,
        voters: &BTreeSet<i32>,
        may_split: bool,
        chance: &mut Random,
    ) -> Disaster {
        let (mut nodes, count) =
            (cluster.nodes(), chance.between(voters.len().div_ceil(2) as u64, voters.len() as u64 + 1));
        let mut lost = chance.some(&Vec::from_iter(voters.iter().copied()), (count as usize).min(nodes.len() - 1));
        let others =
            Vec::from_iter(nodes.iter().map(|node| node.id).filter(|id| !voters.contains(id) && chance.one_in(3)));
        lost.extend(others.into_iter().take(nodes.len() - 1 - lost.len()));
        nodes.iter().for_each(|node| node.may_be_uncalled.set(false));
        let lost = nodes.extract_if(.., |node| lost.contains(&node.id)).collect();
        Disaster {
            cluster_id,
            survivors: nodes,
            lost,
            is_split: may_split && chance.one_in(5),
            is_page_cache: cluster.shape.is_page_cache(),
            down: RefCell::default(),
        }
    }

    pub fn lost_ids(&self) -> Vec<i32> {
        self.lost.iter().map(|node| node.id).collect()
    }

    /// The survivors may first be cut off, so that the others go on without them.
    pub async fn strike(&self, chance: &mut Random) {
        trace::tell(format_args!("DISASTER: nodes {:?} are lost; split: {}", self.lost_ids(), self.is_split));
        self.set_cut(true);
        machine::sleep(Duration::from_millis(*chance.choose(&[0, 0, 300, 3_000, 7_000]))).await;
        for node in &self.lost {
            node.has_retired.set(Some(false));
            if !self.is_split {
                self.down.borrow_mut().insert(node.id, node.hold_down());
                node.die(*chance.choose(&[Death::Kill, Death::PowerCut]));
            }
        }
        // The operator recovers with the newer release, which finalizes the upgrade.
        for node in self.survivors.iter().chain(&self.lost) {
            node.is_older.set(false);
        }
        self.survivors.iter().filter(|node| node.runs_older.get()).for_each(|node| node.die(Death::Kill));
        // The first survivor stays up, to call blank nodes.
        self.survivors.iter().skip(1).filter(|_| chance.one_in(3)).for_each(|node| node.die(Death::PowerCut));
        if self.is_split {
            return;
        }
        self.set_cut(false);
        if chance.one_in(2) {
            self.start_some_blank(chance).await;
        }
    }

    /// Kubernetes starts wiped nodes at once. They must wait for the survivors, and form no cluster of their own.
    async fn start_some_blank(&self, chance: &mut Random) {
        machine::sleep(Duration::from_millis(*chance.choose(&[0, 1_100, 3_000]))).await;
        let are_all = chance.one_in(2);
        let blank = Vec::from_iter(self.lost.iter().filter(|_| are_all || chance.one_in(2)));
        blank.iter().for_each(|node| self.wipe(node));
        machine::sleep(Duration::from_secs(4)).await;
    }

    /// Hits the survivors while they recover, often just after one of the renames that commit its steps.
    pub async fn disturb(&self, chance: &mut Random) {
        // A later power cut would take the page cache from the only replica, whatever the verdict was.
        let (worst, worst_kind) =
            if self.is_page_cache { (Death::Kill, Kind::Kill) } else { (Death::PowerCut, Kind::PowerCut) };
        if chance.one_in(2) {
            let (node, death) = (chance.choose(&self.survivors), *chance.choose(&[Death::Kill, worst]));
            node.next_death.set(Some((chance.between(0, 80), death)));
        }
        if let Some(process) = chance.choose(&self.survivors).process().filter(|_| chance.one_in(3)) {
            process.die_after(chance.between(0, 30), worst);
        }
        let flickering = chance.choose(&self.lost);
        // With a blank node beside it, the cluster would get its majority back for good.
        if self.down.borrow().len() == self.lost.len() && chance.one_in(3) {
            // A node that was called lost is back for a moment, so the plan may not hold any more.
            machine::sleep(Duration::from_millis(chance.between(0, 300))).await;
            self.down.borrow_mut().remove(&flickering.id);
            machine::sleep(Duration::from_millis(chance.between(50, 2_500))).await;
            self.down.borrow_mut().insert(flickering.id, flickering.hold_down());
            flickering.die(Death::Kill);
        }
        if chance.one_in(2) {
            let kinds = [Kind::Kill, worst_kind, worst_kind, Kind::Pause, Kind::Cut];
            unrest::disturb(&self.survivors, &kinds, chance, |kind| kind).await;
        }
    }

    /// Ends a split. Each node of the old side must then retire.
    pub async fn heal(&self) {
        if self.is_split {
            self.set_cut(false);
            for node in &self.lost {
                self.await_retirement(node).await;
                self.down.borrow_mut().insert(node.id, node.hold_down());
            }
            report::count("splits ended", 1);
        }
    }

    /// Starts all lost nodes, some at first with their old disks. All get empty ones in the end.
    pub async fn bring_back(&self, chance: &mut Random) {
        let returning = Vec::from_iter(
            self.lost.iter().filter(|node| self.down.borrow().contains_key(&node.id) && chance.one_in(2)),
        );
        let retirements = returning.into_iter().map(async |node| {
            let before = segments(node);
            node.has_retired.set(Some(false));
            self.down.borrow_mut().remove(&node.id);
            tokio::select! {
                () = self.await_retirement(node) => report::count("lost nodes that came back", 1),
                () = becomes_ready(node) => fail("lost node serves", format_args!("{} is ready with its old disks", node.host)),
            }
            if !before.is_subset(&segments(node)) {
                fail("logs not kept", format_args!("{} has deleted segments since it was lost", node.host));
            }
        });
        futures::future::join_all(retirements).await;
        self.lost.iter().filter(|node| node.has_retired.get().is_some()).for_each(|node| self.wipe(node));
    }

    /// Fails the run if a blank node serves in a cluster of its own, although a survivor could call it. Never returns.
    pub async fn watch_blank_nodes(self: Rc<Self>) {
        let running = |node: &Rc<Node>| node.process().filter(|process| !process.is_paused());
        let (mut before, mut called_at) = (Vec::new(), machine::now());
        loop {
            let now = Vec::from_iter(self.survivors.iter().filter_map(running));
            if now.iter().any(|process| before.contains(process)) {
                called_at = machine::now();
            }
            before = now;
            for node in self.lost.iter().filter(|node| node.has_retired.get().is_none()) {
                if machine::now() > called_at + SILENCE_MAX {
                    node.may_be_uncalled.set(true);
                }
                if !node.may_be_uncalled.get() && self.is_foreign(node) {
                    fail("second cluster", format_args!("{} is ready in a cluster of its own", node.host));
                }
            }
            machine::sleep(WATCH_INTERVAL).await;
        }
    }

    fn is_foreign(&self, node: &Node) -> bool {
        node.is_ready() && !node.identity().contains(&self.cluster_id)
    }

    async fn await_retirement(&self, node: &Node) {
        within(RETIRING_MAX, format_args!("{} did not retire", node.host), async || {
            if node.has_retired.get() == Some(true) { Ok(()) } else { Err(node.state()) }
        })
        .await;
    }

    fn wipe(&self, node: &Node) {
        trace::tell(format_args!("{} starts with empty disks", node.host));
        node.die(Death::Kill);
        node.disks.iter().for_each(|name| node.replace_disk(name));
        node.has_retired.set(None);
        node.may_be_uncalled.set(false);
        self.down.borrow_mut().remove(&node.id);
    }

    fn set_cut(&self, is_cut: bool) {
        let set = if is_cut { network::harm } else { network::heal };
        for (survivor, lost) in
            self.survivors.iter().flat_map(|one| self.lost.iter().map(|other| (one.host, other.host)))
        {
            set(survivor, lost, LinkFault::Cut);
            set(lost, survivor, LinkFault::Cut);
        }
    }
}

async fn becomes_ready(node: &Node) {
    while !node.is_ready() {
        machine::sleep(LOOK_INTERVAL).await;
    }
}

/// Returns the segments of this workload's topics that hold records.
fn segments(node: &Node) -> BTreeSet<String> {
    disk::of(node.host, |disk| {
        let files = disk.files().into_iter().filter(|path| !disk.content(path, true).is_empty());
        files
            .map(|path| path.display().to_string())
            .filter(|path| path.contains("/recovery-") && path.ends_with(".log"))
            .collect()
    })
}
