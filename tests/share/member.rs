//! A member of a share group that sends each request as it is told, right or wrong.
//!
//! The fields of version 2 of ShareFetch and ShareAcknowledge are put into the bytes of version 1 here, so that the
//! tests share no codec of these messages with the broker.

use super::queue::{Answer, Queue, check};
use crate::security::fixture::{Connection, DEADLINE, text};
use crate::support::wait_for;
use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownTopicOrPartition};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Request};
use std::ops::Range;

pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;
pub const BATCH_OPTIMIZED: u8 = 0;
pub const RECORD_LIMIT: u8 = 1;
/// The session epoch that closes a session.
pub const FINAL_EPOCH: i32 = -1;

/// The first and last offset of a range, and one type for the range or one for each offset.
pub type Acknowledgement<'a> = (i64, i64, &'a [i8]);
/// An offset and its delivery count.
pub type Delivery = (i64, i16);

pub fn deliveries(offsets: Range<i64>, count: i16) -> Vec<Delivery> {
    offsets.map(|offset| (offset, count)).collect()
}

pub fn acquired(response: &ShareFetchResponse) -> Vec<Delivery> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let ranges = partitions.flat_map(|partition| &partition.acquired_records);
    ranges.flat_map(|range| deliveries(range.first_offset..range.last_offset + 1, range.delivery_count)).collect()
}

/// Returns the first error of the whole response, of a fetch, or of an acknowledgement.
pub fn check_fetch(response: &ShareFetchResponse) -> Answer {
    check(response.error_code)?;
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| check(partition.error_code).and(check(partition.acknowledge_error_code)))
}

pub struct Member {
    pub queue: Queue,
    pub id: String,
    pub partition: i32,
    pub member_epoch: i32,
    /// The epoch of the session's next request.
    pub session_epoch: i32,
    /// The connection to the partition's leader. The session ends with it.
    pub connection: Connection,
}

impl Member {
    pub fn join(queue: &Queue, id: &str) -> Member {
        Member::join_for(queue, id, 0)
    }

    /// Joins the group, and waits until the member has this partition.
    pub fn join_for(queue: &Queue, id: &str, partition: i32) -> Member {
        let mut request = queue.join_request(id);
        wait_for(&format!("{id} is assigned partition {partition}"), DEADLINE, || {
            let answer = queue.heartbeat(&request).expect("the member joins");
            request.member_epoch = answer.member_epoch;
            answer.assignment?.topic_partitions.iter().any(|topic| topic.partitions.contains(&partition)).then_some(())
        });
        let (member_epoch, connection) = (request.member_epoch, Connection::open(&queue.leader(partition)));
        Member { queue: queue.clone(), id: id.into(), partition, member_epoch, session_epoch: 0, connection }
    }

    /// Leaves the group, and drops the connection.
    pub fn leave(self) {
        self.queue.heartbeat(&self.queue.join_request(&self.id).with_member_epoch(-1)).expect("the member leaves");
    }

    /// Waits for records, and acquires at most `records_max`.
    #[track_caller]
    pub fn take(&mut self, records_max: i32) -> Vec<Delivery> {
        self.take_in_mode(RECORD_LIMIT, records_max)
    }

    /// The fetch waits longer than the test, so a broker that forgets to wake it fails the test.
    pub fn take_in_mode(&mut self, mode: u8, records_max: i32) -> Vec<Delivery> {
        wait_for(&format!("{} of {} gets records", self.id, self.queue.group), DEADLINE, || {
            let response = self.fetch(&self.fetch_request(records_max, &[]).with_max_wait_ms(600_000), mode, false);
            match check_fetch(&response) {
                Ok(()) => Some(acquired(&response)).filter(|records| !records.is_empty()),
                Err(NotLeaderOrFollower | FencedLeaderEpoch | UnknownTopicOrPartition) => None,
                Err(error) => panic!("{} cannot fetch: {error:?}", self.id),
            }
        })
    }

    /// Takes records until the member holds `count` more.
    pub fn take_all(&mut self, count: usize) -> Vec<Delivery> {
        let mut taken = Vec::new();
        while taken.len() < count {
            taken.extend(self.take(10_000));
        }
        taken.sort_unstable();
        taken
    }

    #[track_caller]
    pub fn assert_gets_nothing(&mut self) {
        let response = self.fetch(&self.fetch_request(100, &[]).with_max_wait_ms(20), RECORD_LIMIT, false);
        assert_eq!((check_fetch(&response), acquired(&response)), (Ok(()), vec![]), "{}", self.id);
    }

    /// Returns the session's next fetch, which does not wait.
    pub fn fetch_request(&self, records_max: i32, acknowledgements: &[Acknowledgement<'_>]) -> ShareFetchRequest {
        use share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
        let batches = acknowledgements.iter().map(|&(first, last, types)| {
            let batch = AcknowledgementBatch::default().with_first_offset(first).with_last_offset(last);
            batch.with_acknowledge_types(types.into())
        });
        let partition = FetchPartition::default().with_partition_index(self.partition);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        ShareFetchRequest::default()
            .with_group_id(Some(text(&self.queue.group)))
            .with_member_id(Some(text(&self.id)))
            .with_share_session_epoch(self.session_epoch)
            .with_min_bytes(records_max.min(1))
            .with_max_bytes(if records_max == 0 { 0 } else { 1 << 20 })
            .with_max_records(records_max)
            .with_batch_size(records_max)
            .with_topics(vec![FetchTopic::default().with_topic_id(self.queue.topic_id).with_partitions(partitions)])
    }

    /// Sends version 2.
    pub fn fetch(&mut self, request: &ShareFetchRequest, mode: u8, is_renewal: bool) -> ShareFetchResponse {
        let names = [request.group_id.as_deref(), request.member_id.as_ref()];
        let names_bytes: usize = names.iter().map(|name| 1 + name.map_or(0, |name| name.len())).sum();
        let mut body = self.call_version_2(request, names_bytes + 24, &[mode, is_renewal.into()]);
        let response = ShareFetchResponse::decode(&mut body, 1).expect("a valid response");
        self.advance_session(request.share_session_epoch, response.error_code);
        response
    }

    pub fn acknowledge_request(&self, acknowledgements: &[Acknowledgement<'_>]) -> ShareAcknowledgeRequest {
        use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let batches = acknowledgements.iter().map(|&(first, last, types)| {
            let batch = AcknowledgementBatch::default().with_first_offset(first).with_last_offset(last);
            batch.with_acknowledge_types(types.into())
        });
        let partition = AcknowledgePartition::default().with_partition_index(self.partition);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        let topic = AcknowledgeTopic::default().with_topic_id(self.queue.topic_id).with_partitions(partitions);
        ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(&self.queue.group)))
            .with_member_id(Some(text(&self.id)))
            .with_share_session_epoch(self.session_epoch)
            .with_topics(vec![topic])
    }

    /// Acknowledges a range of offsets with one type. The broker must confirm it.
    #[track_caller]
    pub fn settle(&mut self, offsets: Range<i64>, kind: i8) {
        assert_eq!(self.acknowledge(&[(offsets.start, offsets.end - 1, &[kind])]), Ok(()), "{offsets:?}");
    }

    pub fn acknowledge(&mut self, acknowledgements: &[Acknowledgement<'_>]) -> Answer {
        self.send_acknowledgements(&self.acknowledge_request(acknowledgements))
    }

    /// Sends version 1.
    pub fn send_acknowledgements(&mut self, request: &ShareAcknowledgeRequest) -> Answer {
        let response = self.connection.call(1, request);
        self.acknowledged(request, &response)
    }

    /// Sends version 2.
    pub fn acknowledge_version_2(&mut self, acknowledgements: &[Acknowledgement<'_>], is_renewal: bool) -> Answer {
        let request = self.acknowledge_request(acknowledgements);
        let body = self.call_version_2(&request, self.queue.group.len() + self.id.len() + 6, &[is_renewal.into()]);
        // The lock timeout follows the throttle time, the error code and the error message.
        let timeout_at = 6 + usize::from(body[6]).max(1);
        let mut body = Bytes::from([&body[..timeout_at], &body[timeout_at + 4..]].concat());
        self.acknowledged(&request, &ShareAcknowledgeResponse::decode(&mut body, 1).expect("a valid response"))
    }

    fn acknowledged(&mut self, request: &ShareAcknowledgeRequest, response: &ShareAcknowledgeResponse) -> Answer {
        self.advance_session(request.share_session_epoch, response.error_code);
        check(response.error_code)?;
        check(response.responses[0].partitions[0].error_code)
    }

    fn advance_session(&mut self, sent_epoch: i32, error_code: i16) {
        if error_code == 0 {
            self.session_epoch = sent_epoch + 1;
        }
    }

    /// Inserts `new_fields` at byte `at` of version 1's body. Returns the body of the response.
    fn call_version_2<R: Request>(&mut self, request: &R, at: usize, new_fields: &[u8]) -> Bytes {
        use kafka_protocol::protocol::Encodable;
        let (mut header, mut body) = (BytesMut::new(), BytesMut::new());
        let fields = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(2);
        fields.with_client_id(Some(text(&self.connection.client_id))).encode(&mut header, 2).expect("a valid header");
        request.encode(&mut body, 1).expect("a valid request");
        self.connection.send_frame(&[&header[..], &body[..at], new_fields, &body[at..]].concat());
        let mut frame = self.connection.receive_frame().expect("the broker answers");
        ResponseHeader::decode(&mut frame, 1).expect("a valid header");
        frame
    }
}
