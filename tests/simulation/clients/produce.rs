//! Builds the Produce requests of a producer, and finds each partition's outcome in the responses.

use super::client::{Failure, check};
use super::producer::{Producer, REQUEST_TIMEOUT};
use super::slow_proxy::{Delay, LateRequests, Role};
use crate::report;
use bytes::Bytes;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TransactionalId};
use std::time::Duration;

const BY_ID: i16 = 13;
/// A producer with `acks=0` closes its connection after this time.
const SILENCE: Duration = Duration::from_millis(30);
/// The broker's words for a batch whose verification a marker or a new leader epoch has outdated.
const OUTDATED_SIGN: &str = "changed while the transaction was verified";

/// One partition's share of a request.
#[derive(Clone)]
pub struct PartitionBatch {
    pub topic: String,
    pub partition: i32,
    pub batch: Bytes,
}

impl Producer {
    /// Sends the batches once, on one connection. Returns the base offset or the failure of each.
    pub async fn attempt(&self, batches: &[Bytes]) -> Vec<Result<i64, Failure>> {
        self.attempt_requests(&Vec::from_iter(batches.iter().map(|batch| vec![self.addressed(batch.clone())]))).await
    }

    pub fn addressed(&self, batch: Bytes) -> PartitionBatch {
        PartitionBatch { topic: self.topic.clone(), partition: self.partition, batch }
    }

    /// Sends requests once, to the leader of their first partition. That broker need not lead the others. Returns the
    /// base offset or the failure of each batch.
    pub async fn attempt_requests(&self, contents: &[Vec<PartitionBatch>]) -> Vec<Result<i64, Failure>> {
        let batches = Vec::from_iter(contents.iter().flatten());
        let (broker, requests) = match self.requests(contents).await {
            Ok(built) => built,
            Err(failure) => return vec![Err(failure); batches.len()],
        };
        if let Some(proxy) = &self.proxy
            && let Some(delay) = proxy.step().await
        {
            self.abandon(contents, delay).await;
        }

        let timeout = if self.acks == 0 { SILENCE } else { 2 * REQUEST_TIMEOUT };
        let responses = self.client.pipeline(broker, self.version, &requests, timeout).await;
        let outcomes = requests.iter().zip(&responses).flat_map(|(request, response)| self.outcomes(request, response));
        let outcomes = Vec::from_iter(outcomes.chain(std::iter::repeat(Err(Failure::NoResponse))).take(batches.len()));
        for (failed, _) in batches.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_err()) {
            self.client.forget_leader(&failed.topic, failed.partition);
        }
        outcomes
    }

    /// Leaves requests to the producer's proxy, and does not wait for them.
    pub async fn abandon(&self, contents: &[Vec<PartitionBatch>], delay: Delay) {
        let (Some(proxy), Ok((broker, requests))) = (&self.proxy, self.requests(contents).await) else { return };
        let role = Some(Role::Leader(contents[0][0].topic.clone(), contents[0][0].partition));
        let late = LateRequests { broker, role, version: self.version, requests, delay };
        proxy.hold(&self.client, late, count_outdated).await;
    }

    /// Returns the leader of the first partition, and the requests.
    async fn requests(&self, contents: &[Vec<PartitionBatch>]) -> Result<(i32, Vec<ProduceRequest>), Failure> {
        let (mut broker, mut requests) = (None, Vec::new());
        for batches in contents {
            let mut request = ProduceRequest::default()
                .with_transactional_id(self.transactional_id.as_deref().map(|id| TransactionalId(text(id))))
                .with_acks(self.acks)
                .with_timeout_ms(REQUEST_TIMEOUT.as_millis() as i32);
            for of_topic in batches.chunk_by(|one, next| one.topic == next.topic) {
                let leader = self.client.leader(&of_topic[0].topic, of_topic[0].partition).await?;
                broker.get_or_insert(leader.broker);
                let data = |one: &PartitionBatch| {
                    PartitionProduceData::default().with_index(one.partition).with_records(Some(one.batch.clone()))
                };
                let topic = TopicProduceData::default().with_partition_data(of_topic.iter().map(data).collect());
                request.topic_data.push(match self.version >= BY_ID {
                    true => topic.with_topic_id(leader.topic_id),
                    false => topic.with_name(topic_name(&of_topic[0].topic)),
                });
            }
            requests.push(request);
        }
        Ok((broker.expect("a request has a batch"), requests))
    }

    /// Returns the outcomes in the order of the request. Fails the run unless each partition has exactly one.
    fn outcomes(&self, request: &ProduceRequest, response: &ProduceResponse) -> Vec<Result<i64, Failure>> {
        let asked = request.topic_data.iter().flat_map(|topic| topic.partition_data.iter().map(move |it| (topic, it)));
        let outcome = |(topic, data): (&TopicProduceData, &PartitionProduceData)| {
            let of_topic =
                response.responses.iter().filter(|it| it.name == topic.name && it.topic_id == topic.topic_id);
            let rows = of_topic.flat_map(|it| &it.partition_responses).filter(|row| row.index == data.index);
            match Vec::from_iter(rows)[..] {
                [row] if self.acks != 0 => match check(row.error_code) {
                    Err(Failure::Refused(ResponseError::DuplicateSequenceNumber)) => Ok(-1),
                    outcome => outcome.map(|()| row.base_offset),
                },
                _ => report::fail(
                    "malformed response",
                    format_args!(
                        "{} got {response:?} for partition {} with acks={}",
                        self.client.name, data.index, self.acks
                    ),
                ),
            }
        };
        asked.map(outcome).collect()
    }
}

fn count_outdated(responses: Vec<ProduceResponse>) {
    let rows = responses.iter().flat_map(|response| &response.responses).flat_map(|topic| &topic.partition_responses);
    let outdated = rows.filter(|row| row.error_message.as_ref().is_some_and(|text| text.contains(OUTDATED_SIGN)));
    outdated.for_each(|_| report::count("late batches that a marker overtook", 1));
}
