//! Prepares the group, runs it through the faults, and checks where it ends.

use super::commits::Fetch;
use super::group::{Group, PROGRESS_MAX, SIDE_TOPIC, Seat};
use super::{life, side_topic, stale, streams};
use crate::clients::client::Client;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::group_member::{Identity, Protocol, SESSION_MS, create_transactions_topic};
use crate::clients::reader::{LATEST, Reader};
use crate::machine::{self, now_ms, trace};
use crate::plan::shape::Configs;
use crate::run::{Needs, Run, while_moving, within};
use crate::workloads::expiry;
use crate::workloads::plain::{IDEMPOTENT, Traffic};
use chaos_checker::chance::Random;
use chaos_checker::checker::Kind;
use chaos_checker::history::{self, Place};
use futures::future::join_all;
use std::rc::Rc;

pub fn configure(configs: &mut Configs) {
    let session_ms = SESSION_MS.to_string();
    let wanted = [
        ("group.min.session.timeout.ms", "500"),
        ("group.consumer.min.session.timeout.ms", "500"),
        ("group.consumer.session.timeout.ms", &session_ms),
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.consumer.heartbeat.interval.ms", "300"),
        ("group.streams.min.session.timeout.ms", "500"),
        ("group.streams.session.timeout.ms", &session_ms),
        ("group.streams.min.heartbeat.interval.ms", "100"),
        ("group.streams.heartbeat.interval.ms", "300"),
        ("group.streams.initial.rebalance.delay.ms", "300"),
        ("log.cleaner.backoff.ms", "500"),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "200"),
    ];
    for (name, value) in wanted {
        configs.entry(name.to_string()).or_insert(value.to_string());
    }
}

pub async fn play(run: Rc<Run>) {
    use Protocol::{Classic, Consumer};
    let mut chance = machine::stream("groups");
    let protocols = *chance.choose::<&[Protocol]>(&[&[Classic], &[Consumer], &[Classic, Consumer]]);
    play_group(run, "groups", protocols, chance).await;
}

pub async fn play_streams(run: Rc<Run>) {
    play_group(run, "streams", &[Protocol::Streams], machine::stream("streams")).await;
}

async fn play_group(run: Rc<Run>, name: &'static str, protocols: &'static [Protocol], mut chance: Random) {
    let checker = Client::new(&run.cluster, format_args!("{name}-checker"));
    let group = prepare(&run, name, protocols, &checker, &mut chance).await;
    let is_streams = protocols == [Protocol::Streams];
    let seats = seats(&group, is_streams, &mut chance);
    let has_small_group = group.has_transactions && !is_streams;
    if has_small_group {
        expiry::create_topics(&checker).await;
    }
    run.prepared().await;

    let occupy = |seat: &Rc<Seat>| run.spawn_client(seat.number, life::occupy(group.clone(), seat.clone()));
    let members = join_all(seats.iter().map(occupy));
    futures::join!(
        group.traffic.start_producer(&run.cluster, IDEMPOTENT),
        run.spawn_client(1, stale::send(group.clone())),
        join_all(group.has_side_topic.then(|| run.spawn_client(0, side_topic::change(group.clone())))),
        join_all(is_streams.then(|| run.spawn_client(0, streams::change(group.clone())))),
        join_all(has_small_group.then(|| expiry::play_small_group(&run, "groups-small", 0))),
    );

    wait_for_the_ends(&group, &checker).await;
    within(PROGRESS_MAX, "a member that revokes nothing was not expelled", async || {
        seats.iter().find(|seat| seat.is_revoking.get()).map_or(Ok(()), |seat| Err(format!("member-{}", seat.number)))
    })
    .await;
    if group.has_side_topic {
        wait_for_side_owners(&seats, &checker).await;
    }
    if is_streams {
        streams::wait_for_tasks(&group, &seats, &checker).await;
    }
    group.is_over.set(true);
    members.await;
    check_last_offsets(&group, &checker).await;
    group.traffic.read_back_and_judge(&checker).await;
}

async fn prepare(
    run: &Rc<Run>,
    name: &'static str,
    protocols: &'static [Protocol],
    checker: &Rc<Client>,
    chance: &mut Random,
) -> Rc<Group> {
    let (traffic, has_transactions) = (Traffic::new(run, name, chance.between(2, 6) as i32), chance.one_in(2));
    if has_transactions {
        create_transactions_topic(checker).await;
    }
    checker.create_topic(name, traffic.partitions, &[]).await;
    // The first search for a coordinator creates `__consumer_offsets`.
    let coordinator = GroupCoordinator::new(checker, name);
    let topic_id = within(PROGRESS_MAX, "the group had no coordinator", async || {
        Identity::nobody().fetch(&coordinator, 9, None, true).await.ok_or("OffsetFetch fails")?;
        checker.leader(name, 0).await.map(|leader| leader.topic_id).map_err(|failure| failure.to_string())
    })
    .await;
    let progress =
        |partition| run.progress(format_args!("commits for {name}-{partition}"), Needs::Several, PROGRESS_MAX);
    let group = Group {
        run: run.clone(),
        name,
        progress: (0..traffic.partitions).map(progress).collect(),
        traffic,
        topic_id,
        protocols,
        is_cooperative: chance.one_in(2),
        has_side_topic: protocols != [Protocol::Streams] && chance.one_in(2),
        has_transactions,
        life_ms_max: *chance.choose(&[6_000, 15_000, 40_000]),
        owners: Default::default(),
        commits: Default::default(),
        side_commits: Default::default(),
        snapshots: Default::default(),
        is_over: Default::default(),
    };
    if group.has_side_topic {
        side_topic::note_level(&group).await;
    }
    let is_cooperative = group.is_cooperative;
    trace::tell(format_args!("{name}: {protocols:?}; cooperative: {is_cooperative}; transactions: {has_transactions}"));
    Rc::new(group)
}

fn seats(group: &Group, is_streams: bool, chance: &mut Random) -> Vec<Rc<Seat>> {
    let (has_static_members, threads) = (chance.one_in(2), chance.between(1, 3) as usize);
    Vec::from_iter((0..chance.between(2, if is_streams { 6 } else { 5 }) as usize).map(|number| {
        let instance = (has_static_members && !chance.one_in(3)).then(|| format!("instance-{number}"));
        let reader = history::Reader { name: format!("member-{number}"), ..Default::default() };
        group.traffic.history.borrow_mut().members.push(reader);
        Rc::new(Seat { number, instance, streams_instance: is_streams.then_some(number / threads), ..Seat::default() })
    }))
}

async fn wait_for_the_ends(group: &Group, checker: &Rc<Client>) {
    for partition in 0..group.traffic.partitions {
        let end = Reader::new(checker, group.name, partition, 0).offset_at(LATEST).await;
        let goal = format!("the group committed no more of {}-{partition}", group.name);
        while_moving(PROGRESS_MAX, goal, async || {
            let highest = group.commits.borrow().highest.get(&partition).copied().unwrap_or(0);
            if highest >= end { Ok(()) } else { Err(format!("it is at {highest} of {end}")) }
        })
        .await;
    }
}

/// Waits until each partition of the present side topic has exactly one owner, and no member has any other.
async fn wait_for_side_owners(seats: &[Rc<Seat>], checker: &Client) {
    checker.create_topic(SIDE_TOPIC, 2, &[]).await;
    within(PROGRESS_MAX, "the members did not follow the side topic", async || {
        let described = side_topic::describe(checker, SIDE_TOPIC).await.map_err(|failure| failure.to_string())?;
        let (id, count) = described.map_or((None, 0), |(id, count)| (Some(id), count));
        let mut owned = Vec::from_iter(seats.iter().flat_map(|seat| seat.assignment.borrow().side.clone()));
        owned.sort_by_key(|(_, partition)| *partition);
        let are_current = owned.iter().all(|(topic, _)| topic.is_none() || *topic == id);
        match are_current && owned.iter().map(|(_, partition)| *partition).eq(0..count) {
            true => Ok(()),
            false => Err(format!("{id:?} has {count} partitions, and the members have {owned:?}")),
        }
    })
    .await;
}

async fn check_last_offsets(group: &Group, checker: &Rc<Client>) {
    let (coordinator, asked_ms) = (GroupCoordinator::new(checker, group.name), now_ms());
    let (error, rows) = within(PROGRESS_MAX, "the group's offsets were not fetched", async || {
        Identity::nobody().fetch(&coordinator, 9, None, true).await.ok_or_else(|| "OffsetFetch fails".to_string())
    })
    .await;
    if let Some(error) = error {
        coordinator.fail(error, "OffsetFetch");
    }
    let fetch = Fetch::new("the last fetch".into(), asked_ms, None, true);
    group.commits.borrow_mut().check_all(&group.traffic, &rows, &fetch, Kind::CommitLost);
    let offsets = rows.iter().filter(|row| row.topic == group.name).map(|row| (row.partition as Place, row.offset));
    group.traffic.history.borrow_mut().committed.extend(offsets);
}
