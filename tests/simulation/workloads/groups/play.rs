//! Prepares the group, runs it through the faults, and checks where it ends.

use super::group::{GROUP, Group, PROGRESS_MAX, Protocols, REQUEST_TIMEOUT, SESSION_MS, SIDE_TOPIC, Seat, TOPIC};
use super::{life, offsets, side_topic};
use crate::clients::client::Client;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::reader::{LATEST, Reader};
use crate::machine::{self, now_ms, trace};
use crate::plan::shape::Configs;
use crate::run::{Needs, Run, while_moving, within};
use crate::workloads::plain::{IDEMPOTENT, Traffic};
use chaos_checker::chance::Random;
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
        ("log.cleaner.backoff.ms", "500"),
    ];
    for (name, value) in wanted {
        configs.entry(name.to_string()).or_insert(value.to_string());
    }
}

pub async fn play(run: Rc<Run>) {
    let mut chance = machine::stream("groups");
    let checker = Client::new(&run.cluster, "groups-checker");
    let group = prepare(&run, &checker, &mut chance).await;
    let has_static_members = chance.one_in(2);
    let seats = Vec::from_iter((0..chance.between(2, 5) as usize).map(|number| {
        let instance = (has_static_members && !chance.one_in(3)).then(|| format!("instance-{number}"));
        let reader = history::Reader { name: format!("member-{number}"), ..Default::default() };
        group.traffic.history.borrow_mut().members.push(reader);
        Rc::new(Seat { number, instance, ..Seat::default() })
    }));
    run.prepared().await;

    let occupy = |seat: &Rc<Seat>| run.spawn_client(seat.number, life::occupy(group.clone(), seat.clone()));
    let members = join_all(seats.iter().map(occupy));
    let changes = group.has_side_topic.then(|| run.spawn_client(0, side_topic::change(group.clone())));
    futures::join!(group.traffic.start_producer(&run.cluster, IDEMPOTENT), join_all(changes));

    wait_for_the_ends(&group, &checker).await;
    if group.has_side_topic {
        wait_for_side_owners(&seats, &checker).await;
    }
    group.is_over.set(true);
    members.await;
    check_last_offsets(&group, &checker).await;
    group.traffic.read_back_and_judge(&checker).await;
}

async fn prepare(run: &Rc<Run>, checker: &Rc<Client>, chance: &mut Random) -> Rc<Group> {
    let traffic = Traffic::new(run, TOPIC, chance.between(2, 5) as i32);
    checker.create_topic(TOPIC, traffic.partitions, &[]).await;
    // The first search for a coordinator creates `__consumer_offsets`.
    let coordinator = GroupCoordinator::new(checker, GROUP);
    let topic_id = within(PROGRESS_MAX, "the group had no coordinator", async || {
        let request = offsets::fetch_request([(TOPIC, vec![0])]);
        let fetched = coordinator.attempt(offsets::VERSION, &request, REQUEST_TIMEOUT, offsets::code_of_fetch).await;
        fetched.ok_or("OffsetFetch fails")?;
        checker.leader(TOPIC, 0).await.map(|leader| leader.topic_id).map_err(|failure| failure.to_string())
    })
    .await;
    let progress =
        |partition| run.progress(format_args!("commits for {TOPIC}-{partition}"), Needs::Several, PROGRESS_MAX);
    let group = Group {
        run: run.clone(),
        progress: (0..traffic.partitions).map(progress).collect(),
        traffic,
        topic_id,
        protocols: *chance.choose(&[Protocols::Classic, Protocols::Consumer, Protocols::Mixed]),
        is_cooperative: chance.one_in(2),
        has_side_topic: chance.one_in(2),
        life_ms_max: *chance.choose(&[6_000, 15_000, 40_000]),
        ledger: Default::default(),
        is_over: Default::default(),
    };
    trace::tell(format_args!("the group's protocols: {:?}; cooperative: {}", group.protocols, group.is_cooperative));
    Rc::new(group)
}

async fn wait_for_the_ends(group: &Group, checker: &Rc<Client>) {
    for partition in 0..group.traffic.partitions {
        let end = Reader::new(checker, TOPIC, partition, 0).offset_at(LATEST).await;
        while_moving(PROGRESS_MAX, format_args!("the group committed no more of {TOPIC}-{partition}"), async || {
            let highest = group.ledger.borrow().highest.get(&partition).copied().unwrap_or(0);
            if highest >= end { Ok(()) } else { Err(format!("it is at {highest} of {end}")) }
        })
        .await;
    }
}

/// Waits until each partition of the present side topic has exactly one owner, and no member has any other.
async fn wait_for_side_owners(seats: &[Rc<Seat>], checker: &Client) {
    checker.create_topic(SIDE_TOPIC, 2, &[]).await;
    within(PROGRESS_MAX, "the members did not follow the side topic", async || {
        let described = side_topic::describe(checker).await.map_err(|failure| failure.to_string())?;
        let (id, count) = described.map_or((None, 0), |(id, count)| (Some(id), count));
        let mut owned = Vec::from_iter(seats.iter().flat_map(|seat| seat.side.borrow().clone().into_keys()));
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
    let (coordinator, asked_ms) = (GroupCoordinator::new(checker, GROUP), now_ms());
    let request = offsets::fetch_request([(TOPIC, (0..group.traffic.partitions).collect())]);
    let (error, response) = within(PROGRESS_MAX, "the group's offsets were not fetched", async || {
        let fetched = coordinator.attempt(offsets::VERSION, &request, REQUEST_TIMEOUT, offsets::code_of_fetch).await;
        fetched.ok_or_else(|| "OffsetFetch fails".to_string())
    })
    .await;
    if let Some(error) = error {
        coordinator.fail(error, "OffsetFetch");
    }
    for row in &response.groups[0].topics[0].partitions {
        let found = (row.committed_offset, row.metadata.as_deref().unwrap_or_default());
        group.ledger.borrow().check_offset(row.partition_index, found, asked_ms, None);
        group.traffic.history.borrow_mut().committed.insert(row.partition_index as Place, row.committed_offset);
    }
}
