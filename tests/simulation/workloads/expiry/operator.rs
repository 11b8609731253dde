//! An operator who commits and deletes the offsets of a small group, and deletes the group, also while it has members.

use super::group::{PARTITIONS, READ_TOPIC, SmallGroup, some_places};
use crate::clients::group_coordinator::{GroupCoordinator, first_error};
use crate::clients::group_member::{Identity, REQUEST_TIMEOUT};
use crate::machine::now_ms;
use crate::report;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::error::ResponseError::{GroupIdNotFound, GroupSubscribedToTopic, NonEmptyGroup};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, GroupId, OffsetDeleteRequest, OffsetDeleteResponse,
};

pub async fn operate(group: &SmallGroup) {
    let coordinator = group.coordinator("operator");
    let client = &coordinator.client;
    let pause_ms_max = *client.chance().choose(&[300, 1_500, 4_000]);
    while !group.run.is_stopping() {
        let step = client.chance().between(0, 6);
        match step {
            0 => delete_group(group, &coordinator).await,
            1 | 2 => delete_offsets(group, &coordinator, &some_places(client)).await,
            _ => _ = commit(group, &coordinator, &some_places(client)).await,
        }
        // Tools are started for each command, and may be sent to any former coordinator.
        let any = client.chance().choose(&group.run.cluster.brokers()).clone();
        client.add_address(&any);
        coordinator.broker.set(*client.chance().choose(&[coordinator.broker.get(), None, None, Some(any.id)]));
        let is_quick = client.chance().one_in(3);
        client.pause(0, if is_quick { 50 } else { pause_ms_max }).await;
    }
}

pub async fn commit(group: &SmallGroup, coordinator: &GroupCoordinator, places: &[usize]) -> bool {
    let asked_ms = now_ms();
    let is_accepted = group.commit(&Identity::nobody(), coordinator, places).await;
    if is_accepted {
        check_empty(group, asked_ms, "an operator's commit succeeded");
    }
    is_accepted
}

async fn delete_group(group: &SmallGroup, coordinator: &GroupCoordinator) {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(group.name))]);
    let (asked_ms, begun) = (now_ms(), group.begin(&[0, 1, 2], None, None));
    let code_of = |response: &DeleteGroupsResponse| response.results[0].error_code;
    let error = coordinator.attempt(coordinator.version(0, 2), &request, REQUEST_TIMEOUT, code_of).await.map(|it| it.0);
    coordinator.client.tell(format_args!("deletes the group: {error:?}"));
    group.end(&begun, coordinator, |_| error.map(|error| error.is_none()));
    match error {
        None | Some(Some(NonEmptyGroup)) => return,
        Some(None) => report::count("groups deleted", 1),
        Some(Some(GroupIdNotFound)) => {}
        Some(Some(error)) => coordinator.fail(error, "DeleteGroups"),
    }
    check_empty(group, asked_ms, "DeleteGroups succeeded or found no group");
}

async fn delete_offsets(group: &SmallGroup, coordinator: &GroupCoordinator, places: &[usize]) {
    let topics = places.chunk_by(|one, next| PARTITIONS[*one].0 == PARTITIONS[*next].0).map(|places| {
        let row = |place: &usize| OffsetDeleteRequestPartition::default().with_partition_index(PARTITIONS[*place].1);
        let topic = OffsetDeleteRequestTopic::default().with_name(topic_name(PARTITIONS[places[0]].0));
        topic.with_partitions(places.iter().map(row).collect())
    });
    let request = OffsetDeleteRequest::default().with_group_id(GroupId(text(group.name))).with_topics(topics.collect());
    let codes = |response: &OffsetDeleteResponse| {
        Vec::from_iter(response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code))
    };
    let code_of = |response: &OffsetDeleteResponse| {
        let rows = codes(response).into_iter().filter(|code| *code != GroupSubscribedToTopic.code());
        first_error(rows.chain([response.error_code]))
    };
    let (asked_ms, begun) = (now_ms(), group.begin(places, None, None));
    let outcome = coordinator.attempt(0, &request, REQUEST_TIMEOUT, code_of).await;
    let deleted = outcome.map(|(error, response)| match error {
        None | Some(GroupIdNotFound) => {
            Vec::from_iter(places.iter().zip(codes(&response)).filter(|(_, code)| *code == 0).map(|(place, _)| *place))
        }
        Some(error) => coordinator.fail(error, "OffsetDelete"),
    });
    coordinator.client.tell(format_args!("deletes the offsets {places:?}: {deleted:?}"));
    group.end(&begun, coordinator, |place| deleted.as_ref().map(|deleted| deleted.contains(&place)));
    report::count("offsets deleted", deleted.iter().flatten().count());
    if deleted.iter().flatten().any(|place| PARTITIONS[*place].0 == READ_TOPIC) {
        check_empty(group, asked_ms, "OffsetDelete succeeded for a subscribed topic");
    }
}

/// Fails the run if the group had a member during the whole request.
fn check_empty(group: &SmallGroup, asked_ms: u32, event: &str) {
    if group.leases.borrow().cover(asked_ms) {
        let name = group.name;
        report::fail(
            "live group changed",
            format_args!("{event}, although {name} has had a member since {asked_ms} ms"),
        );
    }
}
