//! Plans the faults: which ones, on which nodes, when and for how long. The same seed gives the same plan.

use super::kind::Kind;
use crate::admin::REPLICAS;
use crate::chance::Random;
use crate::cluster::layout::{NodeId, Site};
use crate::cluster::network::{Cuts, from_other_cluster, one_way, ring, split};
use crate::store::Outage;

#[cfg(test)]
mod tests;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// kill -9. The node is started again later, as after the following faults, unless they say otherwise.
    Kill(NodeId),
    /// SIGTERM.
    Term(NodeId),
    /// SIGSTOP, later SIGCONT.
    Pause(NodeId),
    /// Links are cut in the way of this kind, and later restored.
    Cut(Kind, Cuts),
    KillAll,
    /// The disk has no room, which is freed later.
    DiskFull(NodeId),
    /// The node is killed, and the ends of some logs are cut off.
    Truncate(NodeId),
    /// The node is killed, and a bit is flipped near the ends of some logs.
    Flip(NodeId),
    /// The node is killed, and its data folder is emptied.
    Wipe(NodeId),
    /// The disk answers EIO until the node has ended by itself. The node is then started again, or replaced as its
    /// message says.
    DiskError(NodeId, Calls),
    /// The node is killed, and changes that were not fsync'ed are undone.
    PowerCut(NodeId),
    PowerCutAll,
    /// `broker drain`, later undrain.
    Drain(NodeId),
    /// `topic reassign` of the partition with this place number to the replicas, in this order. If these are fewer
    /// than before, the missing ones are added later.
    Reassign {
        place: usize,
        replicas: Vec<NodeId>,
    },
    /// `quorum remove`, later `quorum add`.
    Quorum(NodeId),
    /// A member of the group stops polling, and later goes on.
    HangMember,
    /// The store fails in this way, and later works again.
    Store(Outage),
}

/// The calls that fail with EIO.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Calls {
    Writes,
    Syncs,
    Both,
}

impl Calls {
    pub const ALL: [Calls; 3] = [Calls::Writes, Calls::Syncs, Calls::Both];

    pub fn name(self) -> &'static str {
        match self {
            Calls::Writes => "writes",
            Calls::Syncs => "syncs",
            Calls::Both => "writes and syncs",
        }
    }
}

impl Fault {
    pub fn kind(&self) -> Kind {
        match self {
            Fault::Kill(_) => Kind::Kill,
            Fault::Term(_) => Kind::Term,
            Fault::Pause(_) => Kind::Pause,
            Fault::Cut(kind, _) => *kind,
            Fault::KillAll => Kind::KillAll,
            Fault::DiskFull(_) => Kind::DiskFull,
            Fault::Truncate(_) => Kind::Truncate,
            Fault::Flip(_) => Kind::Flip,
            Fault::Wipe(_) => Kind::Wipe,
            Fault::DiskError(..) => Kind::DiskError,
            Fault::PowerCut(_) => Kind::PowerCut,
            Fault::PowerCutAll => Kind::PowerCutAll,
            Fault::Drain(_) => Kind::Drain,
            Fault::Reassign { .. } => Kind::Reassign,
            Fault::Quorum(_) => Kind::Quorum,
            Fault::HangMember => Kind::HangMember,
            Fault::Store(Outage::Down) => Kind::StoreDown,
            Fault::Store(Outage::Slow) => Kind::StoreSlow,
            Fault::Store(Outage::Errors) => Kind::StoreErrors,
            Fault::Store(Outage::LostResponses) => Kind::StoreLostResponses,
        }
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.kind().name();
        match self {
            Fault::Kill(n) | Fault::Term(n) | Fault::Pause(n) | Fault::DiskFull(n) | Fault::Truncate(n) => {
                write!(f, "{name} {n}")
            }
            Fault::Flip(n) | Fault::Wipe(n) | Fault::PowerCut(n) | Fault::Drain(n) | Fault::Quorum(n) => {
                write!(f, "{name} {n}")
            }
            Fault::DiskError(n, calls) => write!(f, "{name} {n} {}", calls.name()),
            Fault::Cut(_, cuts) => {
                let links: Vec<String> = cuts.iter().map(|(a, b)| format!("{}→{}", end(*a), end(*b))).collect();
                write!(f, "{name} {}", links.join(" "))
            }
            Fault::KillAll | Fault::PowerCutAll | Fault::HangMember | Fault::Store(_) => f.write_str(name),
            Fault::Reassign { place, replicas } => write!(f, "{name} place {place} to {replicas:?}"),
        }
    }
}

fn end(end: crate::cluster::network::End) -> String {
    use crate::cluster::network::End;
    match end {
        End::Node(node) => node.to_string(),
        End::Clients => "clients".to_string(),
        End::OtherCluster => "other-cluster".to_string(),
    }
}

/// A fault, when it begins within its round, and how long it is held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub site: Site,
    pub fault: Fault,
    pub begin_ms: u32,
    pub hold_ms: u32,
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.site.prefix(), self.fault)
    }
}

/// Faults that overlap. Invariant: each node has at most one, each cluster's network and the store have at most one,
/// and a kind that goes alone has no other beside it in its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    pub steps: Vec<Step>,
}

/// The kinds of faults that this run can make, and the cluster that it makes them in.
#[derive(Clone, Debug)]
pub struct FaultOptions {
    pub kinds: Vec<Kind>,
    pub nodes: u16,
    /// The number of nodes that vote. They are the first ones.
    pub voters: NodeId,
    pub places: usize,
    /// Nodes whose disks can be filled.
    pub small_disks: Vec<NodeId>,
    pub has_mirror: bool,
}

impl FaultOptions {
    pub fn with_kinds(&self, is_wanted: impl Fn(Kind) -> bool) -> FaultOptions {
        FaultOptions { kinds: self.kinds.iter().copied().filter(|kind| is_wanted(*kind)).collect(), ..self.clone() }
    }

    /// No group has members on a mirror.
    fn of_mirror(&self) -> FaultOptions {
        self.with_kinds(|kind| self.has_mirror && kind != Kind::HangMember)
    }
}

/// Returns how many faults begin together. Of ten rounds, six have one fault, three have two, and one has three.
fn how_many(chance: &mut Random) -> usize {
    match chance.between(0, 10) {
        0..6 => 1,
        6..9 => 2,
        _ => 3,
    }
}

/// The shortest and longest times for faults on nodes, and for those of the network. Session timeouts lie between.
const HOLD_MS: (u64, u64) = (200, 5_000);
const CUT_MS: (u64, u64) = (1_000, 8_000);
/// An outage of the store often outlasts a request's timeout, and the local retention.
const OUTAGE_MS: (u64, u64) = (1_000, 12_000);
const STAGGER_MS: u64 = 2_500;
/// The times for which a member hangs. The group must have gone on without it by then: see
/// [`crate::workload::group`].
const HUNG_MS: (u64, u64) = (20_000, 22_000);

fn hold_range(kind: Kind) -> (u64, u64) {
    match kind {
        Kind::HangMember => HUNG_MS,
        kind if kind.is_partition() => CUT_MS,
        kind if kind.is_of_store() => OUTAGE_MS,
        _ => HOLD_MS,
    }
}

/// Plans a round. The faults of a mirror or a store come alone in a third of the rounds, and together with those of the
/// main cluster in another third.
pub fn round(chance: &mut Random, options: &FaultOptions) -> Round {
    let main = options.with_kinds(|kind| !kind.is_of_store());
    let (other, site) = match options.has_mirror {
        true => (options.of_mirror(), Site::Mirror),
        false => (options.with_kinds(Kind::is_of_store), Site::Main),
    };
    let (has_main, has_other) = match (main.kinds.is_empty(), other.kinds.is_empty()) {
        (false, false) => *chance.choose(&[(true, false), (false, true), (true, true)]),
        (lacks_main, lacks_other) => (!lacks_main, !lacks_other),
    };
    let mut steps = if has_main { overlapping(chance, &main, Site::Main) } else { Vec::new() };
    if has_other {
        steps.extend(overlapping(chance, &other, site));
    }
    steps.sort_by_key(|step| step.begin_ms);
    Round { steps }
}

/// Plans one to three faults for one cluster, or one for the store.
fn overlapping(chance: &mut Random, options: &FaultOptions, site: Site) -> Vec<Step> {
    let first = *chance.choose(&options.kinds);
    let mut kinds = vec![first];
    if !first.is_alone() && !first.is_of_store() {
        let others: Vec<Kind> = options.kinds.iter().copied().filter(|kind| !kind.is_alone()).collect();
        let more = how_many(chance) - 1;
        for _ in 0..more {
            kinds.push(*chance.choose(&others));
        }
    }
    let mut free: Vec<NodeId> = (1..=options.nodes).collect();
    let mut round = Round::default();
    for kind in kinds {
        let is_second_cut = kind.is_partition() && round.steps.iter().any(|step| step.fault.kind().is_partition());
        if !is_second_cut && let Some(fault) = fault(chance, kind, &mut free, options) {
            let (low, high) = hold_range(kind);
            let hold_ms = u32::try_from(chance.between(low, high)).expect("seconds");
            let begin_ms = match round.steps.is_empty() {
                true => 0,
                false => u32::try_from(chance.between(0, STAGGER_MS)).expect("seconds"),
            };
            round.steps.push(Step { site, fault, begin_ms, hold_ms });
        }
    }
    round.steps
}

/// Returns a fault of this kind on nodes that are still free, or `None` if there is none left.
fn fault(chance: &mut Random, kind: Kind, free: &mut Vec<NodeId>, options: &FaultOptions) -> Option<Fault> {
    let nodes = options.nodes;
    let any = chance.between(1, u64::from(nodes) + 1) as NodeId;
    match kind {
        Kind::Isolate => {
            let with_clients = chance.one_in(2);
            return Some(Fault::Cut(kind, split(nodes, &[any], with_clients)));
        }
        Kind::Split => {
            let all: Vec<NodeId> = (1..=nodes).collect();
            let minority = chance.some(&all, usize::from(nodes - 1) / 2);
            return Some(Fault::Cut(kind, split(nodes, &minority, false)));
        }
        Kind::Ring => return Some(Fault::Cut(kind, ring(nodes, any))),
        Kind::OneWay => {
            let other = (any - 1 + chance.between(1, u64::from(nodes)) as NodeId) % nodes + 1;
            return Some(Fault::Cut(kind, one_way(any, other)));
        }
        // While some nodes still reach the other cluster, group offsets can get ahead of records.
        Kind::CutLink => {
            let cut_off = chance.some(&(1..=nodes).collect::<Vec<_>>(), usize::from(any));
            return Some(Fault::Cut(kind, from_other_cluster(&cut_off)));
        }
        Kind::StoreDown => return Some(Fault::Store(Outage::Down)),
        Kind::StoreSlow => return Some(Fault::Store(Outage::Slow)),
        Kind::StoreErrors => return Some(Fault::Store(Outage::Errors)),
        Kind::StoreLostResponses => return Some(Fault::Store(Outage::LostResponses)),
        Kind::KillAll => return Some(Fault::KillAll),
        Kind::PowerCutAll => return Some(Fault::PowerCutAll),
        Kind::HangMember => return Some(Fault::HangMember),
        Kind::Reassign => {
            let all: Vec<NodeId> = (1..=nodes).collect();
            let place = chance.between(0, options.places as u64) as usize;
            // If each node has a replica of everything, there is nowhere to move one to. Then one is removed, and
            // later added again.
            let many = if usize::from(nodes) > REPLICAS { REPLICAS } else { REPLICAS - 1 };
            return Some(Fault::Reassign { place, replicas: chance.some(&all, many) });
        }
        _ => {}
    }
    let candidates: Vec<NodeId> = match kind {
        Kind::DiskFull => free.iter().copied().filter(|node| options.small_disks.contains(node)).collect(),
        Kind::Quorum => free.iter().copied().filter(|node| *node <= options.voters).collect(),
        _ => free.clone(),
    };
    if candidates.is_empty() {
        return None;
    }
    let node = *chance.choose(&candidates);
    free.retain(|other| *other != node);
    Some(match kind {
        Kind::Kill => Fault::Kill(node),
        Kind::Term => Fault::Term(node),
        Kind::Pause => Fault::Pause(node),
        Kind::DiskFull => Fault::DiskFull(node),
        Kind::Truncate => Fault::Truncate(node),
        Kind::Flip => Fault::Flip(node),
        Kind::Wipe => Fault::Wipe(node),
        Kind::DiskError => Fault::DiskError(node, *chance.choose(&Calls::ALL)),
        Kind::PowerCut => Fault::PowerCut(node),
        Kind::Drain => Fault::Drain(node),
        Kind::Quorum => Fault::Quorum(node),
        _ => unreachable!("returned above"),
    })
}

/// Plans every kind once, in the order of the kinds and one at a time. A mirror gets them meanwhile, in reverse order.
pub fn short(chance: &mut Random, options: &FaultOptions) -> Vec<Round> {
    let main = each_once(chance, options, Site::Main);
    let mut of_mirror = each_once(chance, &options.of_mirror(), Site::Mirror);
    main.into_iter().map(|step| Round { steps: [step].into_iter().chain(of_mirror.pop()).collect() }).collect()
}

/// Plans each kind so that it is held long enough to be noticed.
fn each_once(chance: &mut Random, options: &FaultOptions, site: Site) -> Vec<Step> {
    const HOLD_SHORT_MS: u32 = 5_000;
    let hung_ms = u32::try_from(HUNG_MS.0).expect("seconds");
    options
        .kinds
        .iter()
        .filter_map(|kind| {
            let mut free: Vec<NodeId> = (1..=options.nodes).collect();
            let fault = fault(chance, *kind, &mut free, options)?;
            let hold_ms = if *kind == Kind::HangMember { hung_ms } else { HOLD_SHORT_MS };
            Some(Step { site, fault, begin_ms: 0, hold_ms })
        })
        .collect()
}
