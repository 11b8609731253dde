//! Runs small groups through the faults, and then waits until their offsets and they themselves have expired.

use super::group::{OTHER_TOPIC, READ_TOPIC, SmallGroup};
use super::operator;
use super::visitor::{self, Visitor};
use crate::clients::client::Client;
use crate::clients::configs::ResourceType;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::group_member::{REQUEST_TIMEOUT, create_transactions_topic};
use crate::plan::shape::Configs;
use crate::run::{Needs, Run, within};
use crate::workloads::groups;
use futures::future::join_all;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use kafka_protocol::messages::ListGroupsRequest;
use std::rc::Rc;
use std::time::Duration;

const GROUPS: [&str; 3] = ["expiry-a", "expiry-b", "expiry-c"];
/// The time for each step after the healing. A clock that has drifted stays wrong by some seconds.
const STEP_MAX: Duration = Duration::from_secs(90);

pub fn configure(configs: &mut Configs) {
    groups::configure(configs);
    // The limit "retention minute ms" shortens this minute.
    for (name, value) in [("offsets.retention.minutes", "1"), ("offsets.retention.check.interval.ms", "300")] {
        configs.entry(name.into()).or_insert(value.into());
    }
}

pub async fn play(run: Rc<Run>) {
    let checker = Client::new(&run.cluster, "expiry-checker");
    create_transactions_topic(&checker).await;
    create_topics(&checker).await;
    // Compaction soon removes tombstones, so an offset that it has missed would return.
    within(STEP_MAX, "__consumer_offsets got no config", async || {
        let coordinator = GroupCoordinator::new(&checker, GROUPS[0]);
        SmallGroup::new(&run, GROUPS[0]).fetch(&coordinator).await.ok_or("OffsetFetch fails")?;
        checker.set_configs(None, (ResourceType::Topic, OFFSETS_TOPIC), &[("delete.retention.ms", "300")]).await
    })
    .await;
    run.prepared().await;

    let play = async |(number, name)| wait_for_expiry(&*play_small_group(&run, name, number).await).await;
    join_all(GROUPS.into_iter().enumerate().map(play)).await;
}

pub async fn create_topics(client: &Client) {
    client.create_topic(READ_TOPIC, 2, &[]).await;
    client.create_topic(OTHER_TOPIC, 1, &[]).await;
}

/// Plays a group until the run stops. The cluster needs [`create_topics`] and the topic of transactions.
pub async fn play_small_group(run: &Rc<Run>, name: &'static str, number: usize) -> Rc<SmallGroup> {
    let group = Rc::new(SmallGroup::new(run, name));
    let (of_members, of_operator) = (group.clone(), group.clone());
    futures::join!(
        run.spawn_client(number, async move { visitor::visit(&of_members).await }),
        run.spawn_client(number + 1, async move { operator::operate(&of_operator).await }),
        watch(&group),
    );
    group
}

async fn watch(group: &SmallGroup) {
    let coordinator = group.coordinator("watcher");
    let progress = group.run.progress(format_args!("stable offsets of {}", group.name), Needs::Several, STEP_MAX);
    while !group.run.is_stopping() {
        if group.fetch(&coordinator).await.is_some() {
            progress.made();
        }
        coordinator.client.pause(50, 700).await;
    }
}

/// Commits all offsets. The other topic's must then expire beside a member, and the rest once that has left.
async fn wait_for_expiry(group: &SmallGroup) {
    let (coordinator, name) = (group.coordinator("checker"), group.name);
    let fetch = async || group.fetch(&coordinator).await.ok_or("OffsetFetch fails".to_string());
    within(STEP_MAX, format_args!("{name} took no commit of an operator"), async || {
        fetch().await?;
        operator::commit(group, &coordinator, &[0, 1, 2]).await.then_some(()).ok_or("it is refused".into())
    })
    .await;

    let mut numbers = (0..usize::MAX).rev();
    let mut new_visitor = || Visitor::new(group, &coordinator, numbers.next().unwrap_or_default());
    let mut visitor = new_visitor();
    within(STEP_MAX, format_args!("{name} kept an offset of a topic that it does not read"), async || {
        if visitor.is_out {
            visitor = new_visitor();
        }
        coordinator.client.pause(100, 200).await;
        visitor.step().await.then_some(()).ok_or("its member is not in the group")?;
        if fetch().await?[2] { Err("it is still there".into()) } else { Ok(()) }
    })
    .await;

    visitor.leave().await;
    within(STEP_MAX, format_args!("the empty group {name} did not expire"), async || {
        coordinator.client.pause(100, 200).await;
        if fetch().await?.contains(&true) {
            return Err("it has offsets".into());
        }
        let listed = coordinator.attempt(4, &ListGroupsRequest::default(), REQUEST_TIMEOUT, |it| it.error_code).await;
        let (_, listed) = listed.ok_or("ListGroups fails")?;
        if listed.groups.iter().any(|it| it.group_id.as_str() == name) { Err("it is listed".into()) } else { Ok(()) }
    })
    .await;
}
