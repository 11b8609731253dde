//! Finds the losses of a change without `Losses/Find`, which a node before release 0.6 lacks.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::mirror::calls;
use crate::schedules;
use crate::waiting_letters::describe;
use futures::future::join_all;
use highwater_admin_api::losses::{self, Queue, Removal};
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_config::topic::is_retention_config;
use highwater_config::topic_tiering::ENABLE;
use highwater_ids::Offset;
use highwater_proto::admin::configs_client::ConfigsClient;
use highwater_proto::admin::find_losses_request::Change;
use highwater_proto::admin::*;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use std::collections::BTreeMap;
use tonic::Code;

const DESCRIPTIONS_AT_ONCE: usize = 16;

pub(super) async fn find(access: &ClusterAccess, change: Change) -> anyhow::Result<Vec<Loss>> {
    match change {
        Change::DeleteTopic(request) => {
            let mut found = of_removal(access, &request.name, None).await?;
            let links = calls::describe(access, DescribeMirrorsRequest::default()).await.ok();
            found.extend(losses::of_mirror(&request.name, links.as_ref()));
            Ok(found)
        }
        Change::PurgeTopic(request) => of_removal(access, &request.name, Some(&request)).await,
        Change::AlterConfigs(request) => of_configs(access, request).await,
    }
}

async fn of_removal(
    access: &ClusterAccess,
    topic: &str,
    purge: Option<&PurgeTopicRequest>,
) -> anyhow::Result<Vec<Loss>> {
    let request = ListGroupsRequest { types: vec!["share".into()], ..ListGroupsRequest::default() };
    let listed = access.groups().await?.list(request).await.map_err(call_error)?.into_inner().groups;
    let described = schedules::describe(access, topic).await;
    // Without a description, all partitions count as purged.
    let purged = purge.zip(described.as_ref()).map(|(purge, described)| {
        let is_chosen = |number: &i32| purge.partitions.is_empty() || purge.partitions.contains(number);
        let numbers = (0..).take(described.partitions.len()).filter(is_chosen);
        BTreeMap::from_iter(numbers.map(|number| (number, purge.before_offset.map(Offset))))
    });
    let (removal, around) = (Removal { topic, purged: purged.as_ref() }, described.unwrap_or_default().schedules);
    let mut found = Vec::from_iter(around.iter().filter_map(|schedule| losses::of_schedule(removal, schedule)));
    for groups in listed.chunks(DESCRIPTIONS_AT_ONCE) {
        let queues = join_all(groups.iter().map(|group| queue(access, group))).await;
        for (group, queue) in groups.iter().zip(queues) {
            match queue {
                Some(queue) => found.extend(losses::of_queue(removal, &queue)),
                None => found.extend(losses::unchecked(&[group.name.as_str()], removal)),
            }
        }
    }
    Ok(found)
}

/// Returns `None` if the coordinator is silent. The list then has no state, and another call would only wait.
async fn queue(access: &ClusterAccess, summary: &GroupSummary) -> Option<Queue> {
    if summary.state.is_empty() {
        return None;
    }
    let group = describe(access, &summary.name).await.ok()?.unwrap_or_default();
    let redrive = match losses::has_letters(&group) {
        true => describe(access, &format!("{REDRIVE_GROUP_PREFIX}{}", group.name)).await.ok().flatten(),
        false => None,
    };
    Some(Queue::new(group, &redrive.unwrap_or_default()))
}

async fn of_configs(access: &ClusterAccess, request: AlterConfigsRequest) -> anyhow::Result<Vec<Loss>> {
    let mut found = Vec::new();
    if let Some(name) = request.group.as_ref().filter(|_| ends_dead_letters(&request)) {
        let queue = describe(access, name).await.ok().map(|group| group.and_then(|group| group.queue));
        found.extend(losses::unwritten(name, queue.map(|queue| queue.map_or(0, |queue| queue.archiving))));
    }
    let Some(topic) = &request.topic else { return Ok(found) };
    if ends_tiering(&request) {
        match access.tier().await?.describe(DescribeTierRequest { topic: topic.clone(), with_disks: true }).await {
            Ok(described) => found.extend(losses::of_bucket(topic, Some(described.get_ref()), false)),
            Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::NotFound) => {}
            Err(status) => return Err(call_error(status)),
        }
    }
    if request.unset.iter().any(|name| is_retention_config(name)) {
        let trial = AlterConfigsRequest { validate_only: true, ..request };
        let told = ConfigsClient::new(access.admin().await?).alter(trial).await.map_err(call_error)?.into_inner();
        found.extend(told.losses.into_iter().filter_map(|words| losses::loss(LossKind::Retention, None, words)));
    }
    Ok(found)
}

pub(super) fn ends_tiering(request: &AlterConfigsRequest) -> bool {
    is_set_to(request, ENABLE.name(), "false") || request.unset.iter().any(|name| name == ENABLE.name())
}

pub(super) fn ends_dead_letters(request: &AlterConfigsRequest) -> bool {
    is_set_to(request, DEAD_LETTER_TOPIC.name(), "")
        || request.unset.iter().any(|name| name == DEAD_LETTER_TOPIC.name())
}

pub(super) fn is_set_to(request: &AlterConfigsRequest, name: &str, value: &str) -> bool {
    request.set.get(name).is_some_and(|it| it.trim().eq_ignore_ascii_case(value))
}
