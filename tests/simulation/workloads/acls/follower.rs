//! A client that waits for the open topic's records in a fetch session, while its permission comes and goes.

use super::model::{Model, OPEN};
use super::prober::is_denial;
use crate::clients::client::Client;
use crate::machine::host::Host;
use crate::report;
use highwater_client::messages::{fetch_one, fetch_topic, fetched_one};
use highwater_metadata::access::acl::Operation::Read;
use highwater_metadata::access::acl::ResourceType::Topic;
use highwater_records::batch;
use highwater_records::record::Records;
use kafka_protocol::messages::fetch_request::FetchPartition;
use std::rc::Rc;
use std::time::Duration;

const WAIT_MS: i32 = 2_000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const BYTES_MAX: i32 = 1 << 20;

/// A session at one broker.
struct Session {
    broker: i32,
    id: i32,
    epoch: i32,
    /// The fetch offset that the session has.
    position: Option<i64>,
}

pub async fn follow(model: Rc<Model>, client: Rc<Client>, host: Host) {
    let (mut position, mut kept) = (0, None);
    while !model.is_settled.get() {
        let Some(node) = model.leader.get().and_then(|id| model.run.cluster.node(id)) else {
            client.pause(50, 200).await;
            continue;
        };
        client.add_address(&node);
        let new = Session { broker: node.id, id: 0, epoch: 0, position: None };
        let session = kept.take().filter(|session: &Session| session.broker == node.id).unwrap_or(new);
        // Sessions of the two versions name topics differently, so each host keeps to one.
        let (version, floor) = (if model.run.client_hosts()[0] == host { 12 } else { 13 }, model.floor(node.id));
        let partition = FetchPartition::default().with_fetch_offset(position);
        let mut request = fetch_one(fetch_topic(version, OPEN, model.topic_id), partition, BYTES_MAX);
        (request.max_wait_ms, request.session_id, request.session_epoch) = (WAIT_MS, session.id, session.epoch);
        request.topics.retain(|_| session.position != Some(position));

        let response = client.call(node.id, version, &request, REQUEST_TIMEOUT).await.ok();
        let Some(response) = response.filter(|response| response.error_code == 0) else {
            client.pause(50, 200).await;
            continue;
        };
        let next = Session { id: response.session_id, epoch: session.epoch + 1, position: Some(position), ..session };
        kept = (next.id != 0).then_some(next);
        let (code, data) = fetched_one(response);
        let (needs, broker) = ([(Read, Topic, OPEN)], node.id);
        if is_denial(code) {
            model.check(host, &needs, floor, false, format_args!("broker {broker} denied a fetch"));
        }
        for (offset, number) in numbers(&data.and_then(|data| data.records).unwrap_or_default()) {
            model.check_written(number, OPEN);
            // The broker has read the record after it was sent, and so with the ACLs of that time or newer ones.
            let floor = floor.max(model.writes.borrow()[number as usize].0.get(&broker).copied().unwrap_or(0));
            model.check(host, &needs, floor, true, format_args!("broker {broker} gave offset {offset} to a fetch"));
            position = position.max(offset + 1);
            report::count("records read in sessions", 1);
        }
        client.pause(0, if code == 0 { 20 } else { 300 }).await;
    }
}

/// Returns the offset and the number of each record.
fn numbers(bytes: &[u8]) -> Vec<(i64, i64)> {
    let mut numbers = Vec::new();
    for found in batch::batches(bytes).map_while(Result::ok) {
        let Ok(records) = Records::open(found.of(bytes), BYTES_MAX as usize) else { break };
        numbers.extend(records.iter().flatten().map(|record| (record.offset.0, number_in(record.value))));
    }
    numbers
}

pub fn number_in(value: Option<&[u8]>) -> i64 {
    value.and_then(|value| str::from_utf8(value).ok()?.parse().ok()).unwrap_or(-1)
}
