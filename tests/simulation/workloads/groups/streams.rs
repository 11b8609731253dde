//! The operator of a streams group, and the check of its tasks after the healing.

use super::group::{Group, PROGRESS_MAX, Seat};
use super::side_topic::{delete, describe};
use crate::clients::client::Client;
use crate::clients::configs::ResourceType;
use crate::clients::group_member::{Task, topology};
use crate::run::within;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Changes the number of standbys, and deletes internal topics, which the coordinator must create again.
pub async fn change(group: Rc<Group>) {
    let client = Client::new(&group.run.cluster, "streams-admin");
    while group.has_faults() {
        if client.chance().one_in(4) {
            let topic = client.chance().choose(&topology::internal_topics(group.name)).clone();
            if let Ok(Some((id, _))) = describe(&client, &topic).await {
                delete(&client, id).await;
            }
        } else {
            let standbys = client.chance().between(0, 3) as usize;
            let _ = set_standbys(&group, &client, standbys).await;
        }
        client.pause(100, 5_000).await;
    }
}

/// Waits until the internal topics exist, and the members have the tasks that docs/develop/streams-groups.md promises.
pub async fn wait_for_tasks(group: &Group, seats: &[Rc<Seat>], checker: &Client) {
    let standbys = *checker.chance().choose(&[0, 1, 1, 2]);
    within(PROGRESS_MAX, "the members did not get their tasks", async || {
        set_standbys(group, checker, standbys).await?;
        for topic in topology::internal_topics(group.name) {
            let count = describe(checker, &topic).await.map_err(|failure| failure.to_string())?.map(|it| it.1);
            if count != Some(group.traffic.partitions) {
                return Err(format!("{topic} has {count:?} partitions"));
            }
        }
        check_tasks(group.traffic.partitions, seats, standbys).map_err(|flaw| {
            let tasks = seats.iter().map(|seat| (seat.streams_instance, seat.assignment.borrow().tasks.clone()));
            format!("{flaw}; {standbys} standbys are wanted, and the instances have {:?}", Vec::from_iter(tasks))
        })
    })
    .await;
}

fn check_tasks(partitions: i32, seats: &[Rc<Seat>], standbys: usize) -> Result<(), String> {
    let instances = BTreeSet::from_iter(seats.iter().map(|seat| seat.streams_instance)).len();
    let mut expected = 0;
    for task in [0, 1].into_iter().flat_map(|subtopology| (0..partitions).map(move |it| -> Task { (subtopology, it) }))
    {
        let role = |seat: &Rc<Seat>| Some((seat.streams_instance, *seat.assignment.borrow().tasks.get(&task)?));
        let holders = Vec::from_iter(seats.iter().filter_map(role));
        // Only subtopology 0 has a store.
        let copies = if task.0 == 0 { instances.min(1 + standbys) } else { 1 };
        let active = holders.iter().filter(|(_, is_active)| *is_active).count();
        let holding_instances = BTreeSet::from_iter(holders.iter().map(|(instance, _)| instance)).len();
        if (active, holders.len(), holding_instances) != (1, copies, copies) {
            return Err(format!("task {task:?} needs one owner and {copies} copies"));
        }
        expected += copies;
    }
    if seats.iter().map(|seat| seat.assignment.borrow().tasks.len()).sum::<usize>() != expected {
        return Err("a member has a task that the topology lacks".into());
    }
    let loads = Vec::from_iter(seats.iter().map(|it| it.assignment.borrow().tasks.values().filter(|it| **it).count()));
    let is_even = loads.iter().all(|one| loads.iter().all(|other| one.abs_diff(*other) <= 1));
    if is_even { Ok(()) } else { Err("the active tasks are not spread evenly".into()) }
}

async fn set_standbys(group: &Group, client: &Client, standbys: usize) -> Result<(), String> {
    let config = ("streams.num.standby.replicas", &*standbys.to_string());
    client.set_configs(None, (ResourceType::Group, group.name), &[config]).await
}
