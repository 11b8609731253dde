//! Makes one fault, and heals it when `end` resolves.

use super::aim::{Aimed, keep_on};
use super::{disks, shortage, sickness};
use crate::cluster::node::Node;
use crate::machine::disk::Renamed;
use crate::machine::network::{self, HeldConnections, LinkFault};
use crate::machine::process::Death;
use crate::machine::{self, bucket, trace};
use crate::plan::fault::Kind;
use crate::report;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::timeout;

/// A node that makes too few changes on its disks for a planned death dies after this time.
const DEATH_DELAY_MAX: Duration = Duration::from_millis(500);

pub(super) async fn play(mut aimed: Aimed, end: impl Future<Output = ()>) {
    let is_played = match aimed.fault.kind {
        kind if aimed.nodes.is_empty() && !kind.is_of_link() && !kind.is_of_bucket() => false,
        Kind::Kill | Kind::PowerCut | Kind::KillInStart | Kind::PowerCutInStart => crash(&mut aimed, end).await,
        Kind::Term | Kind::Pause | Kind::ClockJump | Kind::ClockDrift => disturb(&aimed, end).await,
        Kind::Cut | Kind::CutOneWay | Kind::Delay | Kind::DelayOneWay | Kind::Reset => harm_links(&aimed, end).await,
        Kind::Stutter => {
            aimed.announce("");
            sickness::stutter(&aimed.nodes, Duration::from_millis(aimed.fault.amount.unsigned_abs()), end).await;
            true
        }
        Kind::Stall => stall(&aimed, end).await,
        Kind::Shortage => shortage::take_shares(&mut aimed, end).await,
        Kind::SlowDisk | Kind::FullDisk => disks::hinder(&mut aimed, end).await,
        Kind::FailingDisk | Kind::Flip | Kind::Wipe => disks::take_data(&mut aimed, end).await,
        Kind::BucketDown | Kind::BucketSlow | Kind::BucketFull | Kind::BucketLosesResponses => {
            harm_bucket(&aimed, end).await
        }
    };
    if !is_played {
        report::count_left_out(aimed.fault.kind);
    }
    trace::tell(format_args!("{} {}", if is_played { "HEALED" } else { "left out:" }, aimed.name()));
}

async fn crash(aimed: &mut Aimed, end: impl Future<Output = ()>) -> bool {
    let (kind, changes) = (aimed.fault.kind, aimed.fault.amount.unsigned_abs());
    let death = if matches!(kind, Kind::Kill | Kind::KillInStart) { Death::Kill } else { Death::PowerCut };
    let mut risk = None;
    if death == Death::PowerCut && aimed.cluster.shape.is_page_cache() {
        aimed.nodes.truncate(1);
        aimed.on.truncate(1);
        risk = aimed.nodes.first().and_then(|node| aimed.cluster.risk(node, false));
        if risk.is_none() {
            return false;
        }
    }
    aimed.announce("");
    let mut holds = Vec::from_iter(aimed.nodes.iter().map(Node::hold_down));
    if matches!(kind, Kind::KillInStart | Kind::PowerCutInStart) {
        for node in &aimed.nodes {
            node.die(Death::Kill);
            node.next_death.set(Some((changes, death)));
        }
        holds.clear();
        machine::sleep(DEATH_DELAY_MAX).await;
        holds.extend(aimed.nodes.iter().map(Node::hold_down));
        aimed.nodes.iter().for_each(|node| node.next_death.set(None));
    } else if let Some(process) = aimed.nodes.first().and_then(|node| node.process()).filter(|_| changes > 0) {
        match aimed.chance.one_in(3) {
            true => process.die_after_rename(Renamed::Anything, changes % 4, death),
            false => process.die_after(changes, death),
        }
        let _ = timeout(DEATH_DELAY_MAX, process.ended()).await;
    }
    aimed.nodes.iter().for_each(|node| node.die(death));
    end.await;
    risk.into_iter().for_each(|risk| drop(spawn_local(risk.end_when_whole())));
    true
}

async fn disturb(aimed: &Aimed, end: impl Future<Output = ()>) -> bool {
    aimed.announce("");
    let (kind, amount) = (aimed.fault.kind, aimed.fault.amount);
    let processes = Vec::from_iter(aimed.nodes.iter().filter_map(|node| node.process()));
    let _holds =
        Vec::from_iter(aimed.nodes.iter().filter(|_| kind == Kind::Term).map(Rc::clone).map(|node| node.hold_down()));
    let set = |is_on: bool| match kind {
        Kind::Term => processes.iter().for_each(|process| process.request_stop()),
        Kind::Pause => processes.iter().for_each(|process| if is_on { process.pause() } else { process.resume() }),
        Kind::ClockJump => aimed.on.iter().for_each(|host| host.jump_wall_clock(if is_on { amount } else { -amount })),
        _ => aimed.on.iter().for_each(|host| host.set_drift(if is_on { amount } else { 0 })),
    };
    if matches!(kind, Kind::Pause | Kind::ClockDrift) {
        keep_on(set, end).await;
    } else {
        set(true);
        end.await;
        set(false);
    }
    true
}

async fn harm_links(aimed: &Aimed, end: impl Future<Output = ()>) -> bool {
    let kind = aimed.fault.kind;
    let mut links = Vec::from_iter(aimed.on.iter().flat_map(|from| aimed.to.iter().map(|to| (*from, *to))));
    links.retain(|(from, to)| from != to);
    if links.is_empty() {
        return false;
    }
    aimed.announce("");
    let fault = match kind {
        Kind::Reset => {
            links.into_iter().for_each(|(one, other)| network::reset(one, other));
            return true;
        }
        Kind::CutOneWay if aimed.fault.inbound => {
            links.iter_mut().for_each(|link| *link = (link.1, link.0));
            LinkFault::Block
        }
        Kind::Cut | Kind::CutOneWay => LinkFault::Cut,
        _ => LinkFault::Delay(Duration::from_millis(aimed.fault.amount.unsigned_abs())),
    };
    if matches!(kind, Kind::Cut | Kind::Delay) {
        links.extend(links.clone().into_iter().map(|(from, to)| (to, from)));
    }
    links.iter().for_each(|(from, to)| network::harm_port(*from, *to, aimed.fault.port, fault));
    end.await;
    links.iter().for_each(|(from, to)| network::heal_port(*from, *to, aimed.fault.port, fault));
    true
}

async fn stall(aimed: &Aimed, end: impl Future<Output = ()>) -> bool {
    let links = aimed.on.iter().flat_map(|one| aimed.to.iter().flat_map(|other| [(*one, *other), (*other, *one)]));
    aimed.announce("");
    let (held, mut end) = (HeldConnections::between(&Vec::from_iter(links), aimed.fault.port), pin!(end));
    if timeout(Duration::from_millis(aimed.fault.amount.unsigned_abs()), &mut end).await.is_err() {
        held.reset_senders();
        end.await;
    }
    held.release();
    true
}

async fn harm_bucket(aimed: &Aimed, end: impl Future<Output = ()>) -> bool {
    aimed.announce("");
    let fault = match aimed.fault.kind {
        Kind::BucketDown => bucket::BucketFault::Down,
        Kind::BucketSlow => bucket::BucketFault::Slow(Duration::from_millis(aimed.fault.amount.unsigned_abs())),
        Kind::BucketFull => bucket::BucketFault::Full,
        _ => bucket::BucketFault::LosesResponses,
    };
    bucket::harm(fault);
    end.await;
    bucket::heal(fault);
    true
}
