//! Draws the faults of a run from its seed.

use super::fault::{ANY_BRANCH, Fault, Kind, Target};
use super::shape::{MIRROR_NODES, Roles, Shape};
use crate::cluster::node::Port;
use chaos_checker::chance::Random;

/// The moments at which two steps of a protocol lie close together.
const WINDOWS: [&str; 6] = [
    "follower proposed for the ISR",
    "follower proposed for the ISR",
    "leader elected",
    "ISR below its minimum",
    "truncation",
    "vote saved",
];

/// Chooses the faults of `seconds`. They overlap, and many come just after another has begun or ended.
pub(super) fn faults(chance: &mut Random, kinds: &[Kind], shape: &Shape, seconds: u64, has_mirror: bool) -> Vec<Fault> {
    let gap_ms = *chance.choose(&[300, 600, 600, 1_200, 2_500]);
    let waits_one_in = *chance.choose(&[1_000, 4, 2]);
    let (mut faults, mut at_ms) = (Vec::<Fault>::new(), chance.between(1, 1_000));
    while at_ms < seconds * 1_000 && !kinds.is_empty() {
        let longest_ms = *chance.choose(&[50, 500, 500, 2_000, 2_000, 4_000, 10_000]);
        let (kind, for_ms) = (*chance.choose(kinds), chance.between(longest_ms / 10, longest_ms));
        let mirror = has_mirror && !kind.is_of_bucket() && chance.one_in(2);
        let waits = chance.one_in(waits_one_in);
        let when = waits.then(|| if chance.one_in(2) { ANY_BRANCH } else { chance.choose(&WINDOWS) }.into());
        let after_ms = (waits && chance.one_in(3)).then(|| chance.between(1, 300));
        let amount = amount(chance, kind);
        let mut fault = Fault { amount, when, after_ms, mirror, ..Fault::new(kind, at_ms, for_ms, Vec::new()) };
        aim(chance, &mut fault, if mirror { MIRROR_NODES } else { shape.nodes.len() }, has_mirror);
        faults.push(fault);
        at_ms += match chance.between(0, 6) {
            0 => chance.between(1, 150),
            1 if for_ms < 2 * gap_ms => for_ms + chance.between(1, 300),
            _ => chance.between(1, 2 * gap_ms),
        };
    }
    faults
}

/// Returns series of quick changes of leaders, during each of which one broker neither fetches nor is fetched from. The
/// replicas' logs then part in several epochs, which single faults hardly ever achieve.
pub(super) fn successions(chance: &mut Random, shape: &Shape, seconds: u64, mirror: bool) -> Vec<Fault> {
    let nodes = if mirror { &[Roles::Both; MIRROR_NODES][..] } else { &shape.nodes };
    let brokers = Vec::from_iter((1..).zip(nodes).filter(|(_, roles)| **roles != Roles::Controller));
    let any_broker = |chance: &mut Random| vec![Target::Node(chance.choose(&brokers).0)];
    let (mut faults, mut at_ms) = (Vec::new(), chance.between(500, 4_000));
    while at_ms < seconds * 1_000 {
        let cut = Fault::new(Kind::Cut, at_ms, chance.between(500, 3_000), any_broker(chance));
        let (mut next, end_ms) = (any_broker(chance), at_ms + cut.for_ms);
        faults.push(Fault { to: vec![Target::Others], port: Some(Port::Replica as u16), ..cut.clone() });
        while at_ms < end_ms {
            at_ms += chance.between(50, 900);
            let kind = *chance.choose(&[Kind::Term, Kind::Term, Kind::Term, Kind::Kill]);
            faults.push(Fault::new(kind, at_ms, chance.between(10, 400), next));
            next = if chance.one_in(2) { cut.on.clone() } else { any_broker(chance) };
        }
        at_ms += chance.between(2_000, 10_000);
    }
    faults.into_iter().filter(|fault| fault.at_ms < seconds * 1_000).map(|fault| Fault { mirror, ..fault }).collect()
}

/// Keeps a few of the faults, and lets each last for up to a minute.
pub(super) fn few_and_long(chance: &mut Random, mut faults: Vec<Fault>) -> Vec<Fault> {
    let every = faults.len().div_ceil(chance.between(1, 6) as usize).max(1);
    faults.iter_mut().for_each(|fault| fault.for_ms = chance.between(15_000, 60_000));
    faults.into_iter().step_by(every).collect()
}

/// Chooses a fault of one node that outlasts all others.
pub(super) fn lasting(chance: &mut Random, kinds: &[Kind], shape: &Shape, seconds: u64) -> Option<Fault> {
    use Kind::*;
    let fitting = [Kill, PowerCut, Pause, Cut, CutOneWay, SlowDisk, FullDisk];
    let kind = chance.some(&Vec::from_iter(fitting.into_iter().filter(|kind| kinds.contains(kind))), 1).pop()?;
    let on = vec![Target::Node(chance.between(0, shape.nodes.len() as u64) as i32 + 1)];
    let to = match kind {
        Cut | CutOneWay => vec![Target::Others, Target::OtherCluster, Target::Clients],
        _ => Vec::new(),
    };
    let amount = if kind == SlowDisk { chance.between(50, 700) as i64 } else { 0 };
    let at_ms = (seconds * 1_000).saturating_sub(chance.between(1, 5_000));
    Some(Fault { to, amount, ..Fault::new(kind, at_ms, 0, on) })
}

fn amount(chance: &mut Random, kind: Kind) -> i64 {
    let sign = if chance.one_in(2) { 1 } else { -1 };
    let mut up_to = |limits: &[u64]| {
        let limit = *chance.choose(limits);
        chance.between(limit / 10, limit + 1) as i64
    };
    match kind {
        Kind::Kill | Kind::PowerCut => up_to(&[0, 9, 40]),
        Kind::KillInStart | Kind::PowerCutInStart => up_to(&[9, 40, 200]),
        Kind::Delay | Kind::DelayOneWay | Kind::Stall => up_to(&[30, 300, 1_500]),
        // Kafka refuses timestamps that are an hour ahead, so several jumps together stay below that.
        Kind::ClockJump => sign * up_to(&[2_000, 60_000, 600_000]),
        Kind::ClockDrift => sign * up_to(&[10_000, 300_000]),
        Kind::Stutter => up_to(&[100, 700]),
        Kind::SlowDisk => up_to(&[50, 500, 3_000]),
        Kind::FullDisk => up_to(&[0, 50_000, 4_000_000]),
        Kind::FailingDisk => up_to(&[2]) + 1,
        Kind::Flip => up_to(&[1]),
        Kind::BucketSlow => up_to(&[500, 5_000]),
        _ => 0,
    }
}

fn aim(chance: &mut Random, fault: &mut Fault, nodes: usize, has_mirror: bool) {
    use Kind::*;
    let all = Vec::from_iter((1..=nodes as i32).map(Target::Node));
    let takes_data = fault.kind.takes_data();
    fault.on = match chance.between(0, 12) {
        _ if fault.kind.is_of_bucket() => return,
        0..3 => vec![Target::Controller],
        6.. if fault.when.is_some() => vec![Target::Involved],
        3 if !takes_data => chance.some(&all, 2),
        4 if matches!(fault.kind, Kill | PowerCut | Term | Shortage | SlowDisk | FullDisk | Reset) => all.clone(),
        _ => chance.some(&all, 1),
    };
    if fault.kind.is_of_link() {
        fault.to = match chance.between(0, 8) {
            0 | 1 if has_mirror => vec![Target::OtherCluster],
            0 | 2 => chance.some(&all, 1),
            3 => vec![Target::Others, Target::Clients],
            4 => vec![Target::Others, Target::FirstClient],
            5 => vec![Target::Clients],
            _ => vec![Target::Others],
        };
        if fault.kind != Reset && !fault.to.contains(&Target::Clients) && fault.to != [Target::OtherCluster] {
            fault.port = *chance.choose(&[None, None, Some(Port::Cluster as u16), Some(Port::Replica as u16)]);
        }
        if matches!(fault.kind, CutOneWay | DelayOneWay) && chance.one_in(2) {
            std::mem::swap(&mut fault.on, &mut fault.to);
        }
    }
}
