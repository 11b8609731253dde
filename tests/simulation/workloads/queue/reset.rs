//! An operator who stops the workers and resets the group's start through the admin API, while faults come.
//!
//! After a success the group must deliver all records from the new start on, and none before it. After a refusal that
//! says "nothing was changed", the operator may let the workers go on, and the history must be that of no reset.

use super::state::{GROUP, Queue, TOPIC};
use crate::clients::client::Client;
use crate::report;
use crate::run::Phase;
use highwater_proto::admin::groups_client::GroupsClient;
use highwater_proto::admin::reset_offsets_request::To;
use highwater_proto::admin::{ResetOffset, ResetOffsetsRequest, TopicSelection};
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;
use tonic::{Code, Status};

const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The farthest that a reset moves the start from the newest delivery.
const DISTANCE_MAX: u64 = 30;

pub async fn operate(queue: Rc<Queue>) {
    let client = Client::new(&queue.run.cluster, "queue-operator");
    loop {
        client.pause(1_000, 6_000).await;
        if queue.run.phase() != Phase::Faults {
            return;
        }
        queue.is_paused.set(true);
        while queue.running.get() > 0 {
            client.pause(20, 50).await;
        }
        queue.judge();
        let is_in_doubt = reset(&queue, &client).await;
        queue.is_paused.set(false);
        // A call without a clear outcome may still be on its way, and would undo a further reset.
        if is_in_doubt {
            return;
        }
    }
}

/// Resets the group, or gives up after refusals. Returns whether a call had no clear outcome.
async fn reset(queue: &Queue, client: &Client) -> bool {
    let newest = queue.history.borrow().deliveries.last().map_or(0, |delivery| delivery.position.1);
    let offset = (newest + client.chance().between(0, DISTANCE_MAX) as i64 - DISTANCE_MAX as i64 * 2 / 3).max(0);
    let (mut before, mut is_in_doubt) = (None, false);
    loop {
        match (call(client, offset, before.is_some()).await, &before) {
            (Ok(rows), None) => {
                before = Some(rows);
                continue;
            }
            (Ok(rows), Some(before)) => {
                note_reset(queue, client, before, &rows);
                return is_in_doubt;
            }
            (Err(status), Some(_)) => {
                client.tell(format_args!("the reset to {offset} failed: {:?}: {}", status.code(), status.message()));
                let is_refusal = matches!(status.code(), Code::Unavailable | Code::FailedPrecondition);
                is_in_doubt |= !is_refusal || status.source().is_some();
                if !is_in_doubt && (status.code() == Code::Unavailable || client.chance().one_in(3)) {
                    report::count("resets refused", 1);
                    return false;
                }
            }
            (Err(_), None) => {}
        }
        client.pause(100, 500).await;
    }
}

async fn call(client: &Client, offset: i64, execute: bool) -> Result<Vec<ResetOffset>, Status> {
    let request = ResetOffsetsRequest {
        name: GROUP.to_string(),
        topics: vec![TopicSelection { topic: TOPIC.to_string(), partitions: Vec::new() }],
        to: Some(To::Offset(offset)),
        execute,
        ..ResetOffsetsRequest::default()
    };
    let node = client.chance().choose(&client.cluster.nodes()).clone();
    let response = GroupsClient::new(node.admin(CALL_TIMEOUT)).reset_offsets(request).await?.into_inner();
    if response.is_new_group {
        report::fail("group unknown", format_args!("{} takes the share group for a new consumer group", node.host));
    }
    Ok(response.offsets)
}

/// Forgets the deliveries that must happen again, and notes the records that need none.
fn note_reset(queue: &Queue, client: &Client, before: &[ResetOffset], after: &[ResetOffset]) {
    for (before, after) in before.iter().zip(after) {
        let (partition, old) = (after.partition, before.current.unwrap_or(0));
        let Some(start) = after.new else { report::fail("reset not kept", format_args!("a success with {after:?}")) };
        client.tell(format_args!("has reset partition {partition} from {old} to {start}"));
        let deliveries = &mut queue.history.borrow_mut().deliveries;
        deliveries.retain(|delivery| delivery.position.0 != partition || delivery.position.1 < start);
        queue.reset_starts.borrow_mut().insert(partition, start);
        let mut skipped = queue.skipped.borrow_mut();
        for (_, offsets) in skipped.iter_mut().filter(|(of, _)| *of == partition) {
            offsets.end = offsets.end.min(start);
        }
        skipped.push((partition, old..start));
    }
    report::count("resets of a share group", 1);
}
