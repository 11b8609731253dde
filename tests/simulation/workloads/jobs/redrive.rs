//! An operator who starts and cancels redrives with the requests of `highwater group redrive --revive`. Each redrive
//! names all letters from offset 0 on, so only the cluster keeps a letter from being used twice.

use super::state::{DEAD_LETTERS, JOBS, Jobs};
use crate::clients::client::{Client, Failure};
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::reader::{LATEST, Reader};
use crate::machine::now_ms;
use crate::report::{self, fail};
use crate::run::within;
use crate::workloads::queue::{PROGRESS_MAX, REQUEST_TIMEOUT};
use bytes::Bytes;
use highwater_client::messages::text;
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::share_state::key_of;
use highwater_metadata::share_state::redrive::{is_open, unused_from};
use highwater_proto::metadata::{LetterRange, PartitionRedrive, RedriveJob, RedriveRequest, RedriveStatus};
use highwater_wire::dead_letters::REDRIVE_TAG;
use kafka_protocol::error::ResponseError::{GroupIdNotFound, InvalidRequest};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, GroupId, ShareGroupDescribeRequest};
use prost::Message;
use std::collections::BTreeMap;
use std::rc::Rc;

pub struct Operator {
    jobs: Rc<Jobs>,
    client: Rc<Client>,
    coordinator: GroupCoordinator,
}

impl Operator {
    pub fn new(jobs: Rc<Jobs>, name: &str) -> Operator {
        let client = Client::new(&jobs.run.cluster, name);
        Operator { jobs, coordinator: GroupCoordinator::new(&client, JOBS), client }
    }

    /// Starts, repeats and cancels redrives until the run stops, without waiting for any of them.
    pub async fn operate(&self) {
        for number in (0..).take_while(|_| !self.jobs.run.is_stopping()) {
            self.client.pause(200, 4_000).await;
            let Ok(request) = self.new_request(format!("redrive-{number}")).await else { continue };
            report::count("redrives started", usize::from(self.send(&request).await.is_ok()));
            while self.client.chance().one_in(3) {
                let (cancels, pause_max_ms) = (self.chance_of(2), if self.chance_of(2) { 10 } else { 1_000 });
                self.client.pause(0, pause_max_ms).await;
                let _sent_or_not = self.send(&RedriveRequest { cancels, ..request.clone() }).await;
            }
        }
    }

    /// Runs one more redrive to its end. Returns for each partition the offset below which its letters are used.
    pub async fn revive_all(&self) -> BTreeMap<i32, i64> {
        let goal = "the last redrive did not begin";
        let request = within(PROGRESS_MAX, goal, async || self.new_request("last".into()).await).await;
        if !request.partitions.is_empty() {
            self.wait_for_the_end().await;
            within(PROGRESS_MAX, goal, async || self.send(&request).await).await;
        }
        let parts = self.wait_for_the_end().await;
        let used = |part: PartitionRedrive| Some((part.partition?.partition, part.progress?.used.first()?.end));
        parts.into_iter().filter_map(used).collect()
    }

    /// Waits until no redrive runs, and returns the status.
    async fn wait_for_the_end(&self) -> Vec<PartitionRedrive> {
        within(PROGRESS_MAX, "a redrive did not end", async || {
            let parts = self.status().await?;
            let is_running = |it: &&PartitionRedrive| it.job.iter().any(|job| is_open(job, it.progress.as_ref()));
            parts.iter().find(is_running).map_or(Ok(()), |part| Err(format!("{part:?}"))).map(|()| parts)
        })
        .await
    }

    /// Names the partitions that the group has begun, or none if there are no letters.
    async fn new_request(&self, id: String) -> Result<RedriveRequest, String> {
        let (mut parts, reader) = (self.status().await?, Reader::new(&self.client, DEAD_LETTERS, 0, 0));
        let end = reader.attempt_offset_at(LATEST).await.map_err(|failure| failure.to_string())?;
        let topic = self.client.leader(DEAD_LETTERS, 0).await.map_err(|failure| failure.to_string())?.topic_id;
        let partition = Some(key_of(TopicPartition::new(TopicId(topic), 0)));
        let letters = vec![LetterRange { partition, end, ..LetterRange::default() }];
        let job = Some(RedriveJob { letters, ..RedriveJob::default() });
        parts.retain(|_| end > 0);
        parts.iter_mut().for_each(|part| (part.job, part.progress) = (job.clone(), None));
        self.jobs.ledger.borrow_mut().redrives.push((now_ms(), end));
        self.client.tell(format_args!("{id} is for the letters below {end}"));
        Ok(RedriveRequest { id, cancels: false, partitions: parts })
    }

    async fn send(&self, redrive: &RedriveRequest) -> Result<(), String> {
        if redrive.partitions.is_empty() {
            return Err("there are no letters".into());
        }
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(GroupId(text(JOBS)))
            .with_unknown_tagged_field(REDRIVE_TAG, redrive.encode_to_vec().into());
        let outcome = match self.coordinator.attempt(0, &request, REQUEST_TIMEOUT, |it| it.error_code).await {
            None => Err(Failure::NoResponse.to_string()),
            Some((None, _)) => Ok(()),
            // Another redrive is running.
            Some((Some(InvalidRequest), response)) => Err(format!("{:?}", response.error_message)),
            Some((Some(error), _)) => self.coordinator.fail(error, "AlterShareGroupOffsets"),
        };
        let verb = if redrive.cancels { "cancels" } else { "starts" };
        self.client.tell(format_args!("{verb} {}: {outcome:?}", redrive.id));
        outcome
    }

    /// Returns the last redrive of each partition, and checks its progress.
    async fn status(&self) -> Result<Vec<PartitionRedrive>, String> {
        let request = ShareGroupDescribeRequest::default()
            .with_group_ids(vec![GroupId(text(JOBS))])
            .with_unknown_tagged_field(REDRIVE_TAG, Bytes::new());
        let described = self.coordinator.attempt(1, &request, REQUEST_TIMEOUT, |it| it.groups[0].error_code).await;
        let response = match described {
            None | Some((Some(GroupIdNotFound), _)) => return Err("ShareGroupDescribe fails".into()),
            Some((Some(error), _)) => self.coordinator.fail(error, "ShareGroupDescribe"),
            Some((None, response)) => response,
        };
        let tagged = response.groups[0].unknown_tagged_fields.get(&REDRIVE_TAG);
        let Some(status) = tagged.and_then(|bytes| RedriveStatus::decode(&bytes[..]).ok()) else {
            fail("malformed response", "ShareGroupDescribe has no status of redrives")
        };
        status.partitions.iter().for_each(check_progress);
        Ok(status.partitions)
    }

    fn chance_of(&self, one_in: u64) -> bool {
        self.client.chance().one_in(one_in)
    }
}

/// Nobody resets the group or deletes records here, so each letter must find its record, and find it finished.
fn check_progress(part: &PartitionRedrive) {
    let Some((job, progress)) = part.job.as_ref().zip(part.progress.as_ref()) else { return };
    if progress.unfinished > 0 {
        fail("revived twice", format_args!("a letter has found its record alive: {part:?}"));
    }
    let is_done = !is_open(job, Some(progress)) && !job.is_cancelled;
    let has_unused =
        job.letters.iter().any(|range| unused_from(progress, &range.partition, range.start).start < range.end);
    if progress.missing + progress.copied > 0 || (is_done && has_unused) {
        fail("letter passed over", format_args!("{part:?}"));
    }
}
