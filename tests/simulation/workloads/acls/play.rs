//! Guards the workload's names, runs the operator and the clients through the faults, and checks what they have left.

use super::follower::{self, number_in};
use super::model::{self, CLUSTER, Model, OPEN, PREFIX, SECRET, SECRET_MISSING, TYPES};
use super::operator::{self, Operator};
use super::prober::Prober;
use super::requests::Probe;
use crate::clients::client::{Client, CoordinatorKind};
use crate::clients::group_member::REQUEST_TIMEOUT;
use crate::clients::reader::{LATEST, Reader};
use crate::machine::host::Host;
use crate::machine::process::ProcessId;
use crate::plan::shape::Configs;
use crate::report;
use crate::run::{Needs, Run, within};
use futures::future::join_all;
use highwater_client::messages::metadata_of_topics;
use highwater_metadata::access::acl::{Operation, PatternType, Permission, ResourceType};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

const STEP_MAX: Duration = Duration::from_secs(40);

pub fn configure(configs: &mut Configs) {
    for (name, value) in [("authorizer.class.name", "standard"), ("allow.everyone.if.no.acl.found", "true")] {
        configs.entry(name.into()).or_insert(value.into());
    }
}

pub async fn play(run: Rc<Run>) {
    let (checker, stranger) = (Client::new(&run.cluster, "acls-checker"), Host::add("stranger"));
    let model = prepare(&run, &checker, stranger).await;
    run.prepared().await;

    let client = |role: &str, host: Host| Client::new(&run.cluster, format_args!("acls-{role}-{host}"));
    let prober =
        |host| Prober { model: model.clone(), client: client("prober", host), host, is_stranger: host == stranger };
    let users = run.client_hosts().into_iter().enumerate().map(|(number, host)| {
        let follower = run.spawn_client(number, follower::follow(model.clone(), client("follower", host), host));
        futures::future::join(run.spawn_client(number, prober(host).work()), follower)
    });
    let (users, of_stranger) = (join_all(users), prober(stranger));
    let stranger = ProcessId::spawn(stranger, async move || {
        of_stranger.work().await;
        Ok(())
    });
    futures::join!(operate(&model), write(&model), watch(&model));

    within(STEP_MAX, "not all brokers had the last ACLs", async || list_everywhere(&model).await).await;
    model.is_settled.set(true);
    futures::join!(users, stranger.ended());
    check_remains(&model, &checker).await;
}

/// Makes the topics and the first ACLs. They give the operator's host all permissions, and the stranger's none.
async fn prepare(run: &Rc<Run>, checker: &Rc<Client>, stranger: Host) -> Rc<Model> {
    checker.create_topic(SECRET, 1, &[]).await;
    checker.create_topic(OPEN, 1, &[]).await;
    let leader = within(STEP_MAX, "the workload's topic had no leader", async || {
        checker.find_coordinator(CoordinatorKind::Group, OPEN).await.map_err(|failure| failure.to_string())?;
        checker.leader(OPEN, 0).await.map_err(|failure| failure.to_string())
    })
    .await;
    let (versions, (floors, writes, leader_id, coordinator, is_settled)) =
        (RefCell::new(vec![BTreeSet::new()]), Default::default());
    let model = Model {
        run: run.clone(),
        topic_id: leader.topic_id,
        versions,
        floors,
        writes,
        leader: leader_id,
        coordinator,
        is_settled,
    };

    let own = ProcessId::current().host().address();
    let all = |permission, host: String, pattern| model::acl(permission, host, Operation::All, pattern);
    let cluster = || model::pattern(ResourceType::Cluster, PatternType::Literal, CLUSTER);
    let of_cluster = [
        all(Permission::Allow, "*".into(), cluster()),
        all(Permission::Deny, stranger.address().to_string(), cluster()),
    ];
    let of_names =
        TYPES.map(|it| all(Permission::Allow, own.to_string(), model::pattern(it, PatternType::Prefixed, PREFIX)));
    let operator = Operator { model: &model, client: checker.clone(), removable: Vec::new() };
    for acl in of_cluster.iter().chain(&of_names) {
        operator.change(acl, true).await;
    }
    within(STEP_MAX, "not all brokers had the first ACLs", async || list_everywhere(&model).await).await;
    // No broker may serve a client with an earlier version, not even one that joins or has lost its disk.
    let first = model.newest();
    model.versions.borrow_mut().drain(..first);
    model.floors.take();
    Rc::new(model)
}

async fn operate(model: &Model) {
    let progress = model.run.progress("changes of ACLs", Needs::Several, STEP_MAX);
    let client = Client::new(&model.run.cluster, "acls-operator");
    let (pause_ms_max, hosts) = (*client.chance().choose(&[200, 600]), model.run.client_hosts());
    let mut operator = Operator { model, client, removable: Vec::new() };
    while !model.run.is_stopping() {
        let before = model.newest();
        operator.change_one(&hosts).await;
        if model.newest() > before {
            progress.made();
        }
        operator.client.pause(0, pause_ms_max).await;
    }
}

/// Writes records for the followers, and tells all clients where the leader and the coordinator are.
async fn write(model: &Model) {
    let client = Client::new(&model.run.cluster, "acls-writer");
    while !model.run.is_stopping() {
        client.forget_leader(OPEN, 0);
        if let Ok(leader) = client.leader(OPEN, 0).await {
            model.leader.set(Some(leader.broker));
            let (broker, number) = (leader.broker, model.begin_write());
            let _ = Probe { client: &client, broker, topic: OPEN, group: OPEN, transactional_id: OPEN, number }
                .produce()
                .await;
        }
        model.coordinator.set(client.find_coordinator(CoordinatorKind::Group, OPEN).await.ok());
        if let Ok(offset @ 1..) = client.fetch_offset(OPEN, OPEN).await {
            model.check_written(offset, "the group");
        }
        client.pause(100, 1_200).await;
    }
}

/// Learns how far each broker is, so that the model leaves it few versions.
async fn watch(model: &Model) {
    let client = Client::new(&model.run.cluster, "acls-watcher");
    while !model.run.is_stopping() {
        let _ = list_everywhere(model).await;
        client.pause(50, 300).await;
    }
}

/// Lists the ACLs at the brokers that are not known to have the newest. Returns those that still lack them.
async fn list_everywhere(model: &Model) -> Result<(), String> {
    let behind =
        || Vec::from_iter(model.run.cluster.brokers().into_iter().filter(|it| model.floor(it.id) < model.newest()));
    join_all(behind().into_iter().map(async |node| {
        let floor = model.floor(node.id);
        if let Some(listed) = operator::list(&node).await {
            model.check_list(node.id, floor, &listed);
        }
    }))
    .await;
    // A deletion may have made the newest version equal to an earlier one.
    let versions = model.versions.borrow();
    let differs = |id: &i32| versions[model.floor(*id)] != versions[model.newest()];
    let behind = Vec::from_iter(behind().iter().map(|node| node.id).filter(differs));
    if behind.is_empty() { Ok(()) } else { Err(format!("{behind:?} lack version {}", model.newest())) }
}

/// Checks that no denied request has left a record, an offset or a topic, or has deleted one.
async fn check_remains(model: &Model, checker: &Rc<Client>) {
    let (exist, offsets) = within(STEP_MAX, "the guarded names were not described", async || {
        let described = checker.call_any(12, &metadata_of_topics([SECRET, SECRET_MISSING]), REQUEST_TIMEOUT).await;
        let described = described.map_err(|failure| failure.to_string())?;
        let mut offsets = Vec::new();
        for (group, topic) in [(OPEN, OPEN), (OPEN, SECRET), (SECRET, OPEN)] {
            offsets.push(checker.fetch_offset(group, topic).await.map_err(|failure| failure.to_string())?);
        }
        let exists = |name: &str| {
            described
                .topics
                .iter()
                .any(|it| !it.topic_id.is_nil() && it.name.as_ref().is_some_and(|it| it.as_str() == name))
        };
        Ok(([SECRET, SECRET_MISSING].map(exists), offsets))
    })
    .await;
    if exist != [true, false] {
        report::fail("denied request took effect", format_args!("{SECRET} and {SECRET_MISSING} exist: {exist:?}"));
    }
    offsets.into_iter().filter(|offset| *offset > 0).for_each(|offset| model.check_written(offset, "a group"));
    for topic in [OPEN, SECRET] {
        let mut reader = Reader::new(checker, topic, 0, 0);
        let end = reader.offset_at(LATEST).await;
        reader
            .read_to(end)
            .await
            .iter()
            .for_each(|record| model.check_written(number_in(record.value.as_deref()), topic));
    }
}
