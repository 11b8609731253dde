//! Runs the processes of one seat. While faults come, each one hangs now and then, and finally leaves or dies.

use super::classic::Classic;
use super::consumer::Consumer;
use super::group::{Group, PROGRESS_MAX, Seat};
use super::member::Member;
use crate::clients::group_member::{Protocol, SESSION_MS};
use crate::machine;
use crate::report;
use crate::run::{Needs, Progress};
use futures::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The chance of a hang, for each heartbeat.
const HANGS_ONE_IN: u64 = 50;

enum Membership {
    Classic(Classic),
    Consumer(Consumer),
}

pub async fn occupy(group: Rc<Group>, seat: Rc<Seat>) {
    let name = format!("heartbeats of {}-member-{}", group.name, seat.number);
    let progress = group.run.progress(name, Needs::Several, PROGRESS_MAX);
    while !group.is_over.get() {
        let mut member = Member::new(&group, &seat);
        let client = member.client.clone();
        let (life, dies) = {
            let mut chance = client.chance();
            (Duration::from_millis(chance.between(1, group.life_ms_max)), chance.one_in(2))
        };
        let death = async {
            machine::sleep(life).await;
            if !dies || !group.has_faults() {
                std::future::pending::<()>().await;
            }
        };
        let leaves_at = (!dies).then(|| machine::now() + life);
        if let Either::Right(_) = select(pin!(live(&mut member, leaves_at, &progress)), pin!(death)).await {
            client.tell("dies");
            report::count("members that died", 1);
        }
        member.drop_out();
        seat.process.update(|number| number + 1);
        client.disconnect();
        let away_ms_max = *client.chance().choose(&[100, 1_000, 2 * SESSION_MS as u64]);
        if !group.is_over.get() {
            client.pause(1, away_ms_max).await;
        }
    }
}

async fn live(member: &mut Member, leaves_at: Option<Duration>, progress: &Progress) {
    let (group, client) = (member.group.clone(), member.client.clone());
    let mut membership = match member.identity.protocol {
        Protocol::Classic => Membership::Classic(Classic::default()),
        Protocol::Consumer | Protocol::Streams => Membership::Consumer(Consumer::new(member)),
    };
    client.tell(format_args!("starts; {:?}, instance: {:?}", member.identity.protocol, member.seat.instance));
    while !(group.is_over.get() || group.has_faults() && leaves_at.is_some_and(|at| machine::now() > at)) {
        member.quiet_heartbeat = None;
        let is_in_group = match &mut membership {
            Membership::Classic(classic) => classic.step(member).await,
            Membership::Consumer(consumer) => consumer.step(member).await,
        };
        if is_in_group {
            progress.made();
            member.fetch_positions().await;
            client.pause(100, 500).await;
            let hangs = group.has_faults() && client.chance().one_in(HANGS_ONE_IN);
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
    member.drop_out();
    match &mut membership {
        Membership::Classic(classic) => classic.leave(member).await,
        Membership::Consumer(consumer) => consumer.leave(member).await,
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
