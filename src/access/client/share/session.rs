//! A share session with one broker. The broker releases the session's records when its connection closes.

use super::acquired::Acquired;
use crate::connection::Connection;
use crate::consumer::read_all;
use crate::errors::{Reaction, code_name, reaction};
use crate::metadata::Metadata;
use anyhow::{Context, bail};
use highwater_wire::error_code::ErrorCode;
use highwater_wire::share::{OPEN_SESSION, RECORD_LIMIT, RENEW, ShareAcknowledgeRequest, ShareFetchRequest};
use kafka_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::protocol::StrBytes;
use std::time::Duration;
use uuid::Uuid;

const VERSION: i16 = 2;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The leader may wait for a slow or new coordinator. A fetch that is given up counts a delivery of its records.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const FETCH_BYTES_MAX: i32 = 4 << 20;

/// The partitions of one topic that one broker leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedPartitions {
    pub address: String,
    pub topic_id: Uuid,
    pub partitions: Vec<i32>,
}

pub struct ShareSession {
    pub led: LedPartitions,
    /// How long a record stays locked, as of the last fetch.
    pub lock_duration: Duration,
    group: StrBytes,
    member: StrBytes,
    connection: Connection,
    epoch: i32,
}

impl ShareSession {
    /// Returns `None` after a failure that is worth another attempt.
    pub async fn open(
        metadata: &Metadata,
        group: StrBytes,
        member: StrBytes,
        led: LedPartitions,
    ) -> anyhow::Result<Option<ShareSession>> {
        let Ok(connection) = metadata.dialer.open(&led.address, CONNECT_TIMEOUT).await else {
            return metadata.dialer.check().map(|()| None);
        };
        let (epoch, lock_duration) = (OPEN_SESSION, Duration::ZERO);
        Ok(Some(ShareSession { led, lock_duration, group, member, connection, epoch }))
    }

    pub fn is_fresh(&self) -> bool {
        !self.connection.is_login_due()
    }

    /// Acquires at most `records_max` records. Returns `None` if the caller should open a new session.
    pub async fn fetch(&mut self, records_max: i32, wait_ms: i32) -> anyhow::Result<Option<Vec<Acquired>>> {
        let share_session_epoch = self.next_epoch();
        let partitions = self.led.partitions.iter().map(|index| FetchPartition::default().with_partition_index(*index));
        let request = ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            share_session_epoch,
            max_wait_ms: wait_ms,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            max_records: records_max,
            batch_size: records_max,
            share_acquire_mode: RECORD_LIMIT,
            topics: vec![FetchTopic::default().with_topic_id(self.led.topic_id).with_partitions(partitions.collect())],
            ..ShareFetchRequest::default()
        };
        let Ok(response) = self.connection.call(VERSION, &request, CALL_TIMEOUT).await else { return Ok(None) };
        let mut is_healthy = check(response.error_code)?;
        let mut found = Vec::new();
        self.lock_duration = Duration::from_millis(response.acquisition_lock_timeout_ms.unsigned_abs().into());
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            is_healthy &= check(data.error_code)?;
            if !data.acquired_records.is_empty() {
                let partition = usize::try_from(data.partition_index)?;
                let records = read_all(data.records.unwrap_or_default());
                let records = records.with_context(|| format!("cannot read the records of partition {partition}"))?;
                found.push(Acquired::new(partition, records, data.acquired_records));
            }
        }
        Ok((is_healthy || !found.is_empty()).then_some(found))
    }

    /// Acknowledges the first `count` of all records in `held` with the type `kind`.
    pub async fn acknowledge(&mut self, held: &[Acquired], mut count: usize, kind: i8) -> anyhow::Result<()> {
        let mut partitions = Vec::new();
        for acquired in held {
            let mut batches = acquired.acknowledgements(count, kind);
            // A gap can be acknowledged only once, so a renewal leaves that to the final acknowledgement.
            batches.retain(|batch| kind != RENEW || batch.acknowledge_types == [RENEW]);
            count = count.saturating_sub(acquired.records.len());
            if !batches.is_empty() {
                let partition =
                    AcknowledgePartition::default().with_partition_index(i32::try_from(acquired.partition)?);
                partitions.push(partition.with_acknowledgement_batches(batches));
            }
        }
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.next_epoch(),
            is_renew_ack: kind == RENEW,
            topics: vec![AcknowledgeTopic::default().with_topic_id(self.led.topic_id).with_partitions(partitions)],
        };
        let response = self.connection.call(VERSION, &request, CALL_TIMEOUT).await?;
        let codes = response.responses.iter().flat_map(|topic| &topic.partitions).map(|data| data.error_code);
        match codes.chain([response.error_code]).find(|code| *code != 0) {
            Some(code) => bail!("{}", code_name(code)),
            None => Ok(()),
        }
    }

    fn next_epoch(&mut self) -> i32 {
        let epoch = self.epoch;
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        epoch
    }
}

/// Returns false for an error that passes, and fails for any other.
fn check(code: i16) -> anyhow::Result<bool> {
    use ErrorCode::*;
    match (ErrorCode::try_from_code(code), reaction(code)) {
        (_, Reaction::Done) => Ok(true),
        (_, Reaction::AskMetadata | Reaction::Retry)
        | (Some(ShareSessionNotFound | InvalidShareSessionEpoch | NotCoordinator | FencedStateEpoch), _) => Ok(false),
        _ => bail!("cannot fetch records: {}", code_name(code)),
    }
}
