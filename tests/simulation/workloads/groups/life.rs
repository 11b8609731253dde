//! Runs the processes of one seat. While faults come, each one hangs now and then, and finally leaves or dies.

use super::classic::Classic;
use super::consumer::Consumer;
use super::group::{Group, PROGRESS_MAX, Protocols, SESSION_MS, Seat};
use super::member::Member;
use crate::machine;
use crate::report;
use crate::run::{Needs, Phase, Progress};
use futures::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The chance of a hang, for each heartbeat.
const HANGS_ONE_IN: u64 = 50;

enum Protocol {
    Classic(Classic),
    Consumer(Consumer),
}

pub async fn occupy(group: Rc<Group>, seat: Rc<Seat>) {
    let progress =
        group.run.progress(format_args!("heartbeats of member-{}", seat.number), Needs::Several, PROGRESS_MAX);
    for process in (0..).take_while(|_| !group.is_over.get()) {
        let mut member = Member::new(&group, &seat, process);
        let client = member.client.clone();
        let (life, dies) = {
            let mut chance = client.chance();
            (Duration::from_millis(chance.between(1, group.life_ms_max)), chance.one_in(2))
        };
        let death = async {
            machine::sleep(life).await;
            if !dies || group.run.phase() != Phase::Faults {
                std::future::pending::<()>().await;
            }
        };
        let leaves_at = (!dies).then(|| machine::now() + life);
        if let Either::Right(_) = select(pin!(live(&mut member, leaves_at, &progress)), pin!(death)).await {
            client.tell("dies");
            report::count("members that died", 1);
        }
        member.drop_partitions();
        client.disconnect();
        let away_ms_max = *client.chance().choose(&[100, 1_000, 2 * SESSION_MS as u64]);
        if !group.is_over.get() {
            client.pause(1, away_ms_max).await;
        }
    }
}

async fn live(member: &mut Member, leaves_at: Option<Duration>, progress: &Progress) {
    let (group, client) = (member.group.clone(), member.client.clone());
    let is_classic = match group.protocols {
        Protocols::Mixed => client.chance().one_in(2),
        only => only == Protocols::Classic,
    };
    let mut protocol =
        if is_classic { Protocol::Classic(Classic::default()) } else { Protocol::Consumer(Consumer::new(member)) };
    client.tell(format_args!("starts; classic: {is_classic}, instance: {:?}", member.seat.instance));
    let has_faults = || group.run.phase() == Phase::Faults;
    while !(group.is_over.get() || has_faults() && leaves_at.is_some_and(|at| machine::now() > at)) {
        member.quiet_heartbeat = None;
        let is_in_group = match &mut protocol {
            Protocol::Classic(classic) => classic.step(member).await,
            Protocol::Consumer(consumer) => consumer.step(member).await,
        };
        if is_in_group {
            progress.made();
            member.fetch_positions(!is_classic).await;
            client.pause(100, 500).await;
            let hangs = has_faults() && client.chance().one_in(HANGS_ONE_IN);
            if hangs {
                hang(member).await;
            }
            if hangs || client.chance().one_in(2) {
                member.commit().await;
            }
        }
        if member.has_ended {
            return;
        }
    }
    client.tell("leaves");
    member.drop_partitions();
    match &mut protocol {
        Protocol::Classic(classic) => classic.leave(member).await,
        Protocol::Consumer(consumer) => consumer.leave(member).await,
    }
}

/// Stops the whole process, mostly for longer than its session.
async fn hang(member: &Member) {
    member.client.tell("hangs");
    member.is_hung.set(true);
    member.client.pause(SESSION_MS as u64 * 3 / 4, SESSION_MS as u64 * 2).await;
    member.is_hung.set(false);
    member.client.tell("wakes");
}
