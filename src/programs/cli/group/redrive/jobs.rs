//! Starts, cancels and reads the jobs of the cluster that revive dead records. They are tagged fields of two requests
//! to the group's coordinator, so the ACLs apply.

use super::letter::Letter;
use super::promoted::Successor;
use anyhow::{bail, ensure};
use bytes::Bytes;
use highwater_client::consumer::ReceivedRecord;
use highwater_client::errors::code_name;
use highwater_client::group::coordinator::Coordinator;
use highwater_client::messages::text;
use highwater_client::metadata::Metadata;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::share_state::redrive::{self, unused_from};
use highwater_metadata::share_state::{key_of, partition_of};
use highwater_proto::admin::Redrive;
use highwater_proto::metadata::{LetterRange, RedriveProgress, RedriveRequest, RedriveStatus};
use highwater_wire::dead_letters::REDRIVE_TAG;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::*;
use prost::Message;
use std::collections::BTreeMap;
use std::time::Duration;

const DESCRIBE_VERSION: i16 = 1;
const ALTER_VERSION: i16 = 0;
const DEADLINE: Duration = Duration::from_secs(30);

pub(crate) struct Jobs {
    group: String,
    coordinator: Coordinator,
}

/// The jobs of a group at one moment.
#[derive(Default)]
pub(crate) struct Status {
    pub last: Option<Redrive>,
    /// Has each partition that the group has begun.
    progress: BTreeMap<TopicPartition, RedriveProgress>,
    epochs: BTreeMap<TopicPartition, LeaderEpoch>,
    revives_mirrored: bool,
}

/// What a job could do with a letter of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    /// It can revive the record in this partition.
    Revivable(TopicPartition),
    Used,
    /// A client or an older release wrote the letter, or the group does not read its topic.
    Untrusted,
}

impl Status {
    pub(crate) fn open_job(&self) -> Option<&Redrive> {
        self.last.as_ref().filter(|job| [redrive::RUNNING, redrive::CANCELLING].contains(&job.state.as_str()))
    }

    /// Returns the position behind the record of a letter with a copy. No other letter can replace a lost record.
    pub(crate) fn end_of(&self, letter: &Letter<'_>, partition: TopicPartition) -> Option<Position> {
        let (epoch, offset) = (*self.epochs.get(&partition)?, Offset(letter.source.offset.saturating_add(1)));
        letter.has_copy().then_some(Position { partition, epoch, offset })
    }

    /// `place` is the partition that holds the letter's `record`.
    pub(crate) fn use_of(
        &self,
        letter: &Letter<'_>,
        record: &ReceivedRecord,
        place: TopicPartition,
        successor: Option<Successor>,
    ) -> Use {
        let topic = letter.source.topic_id.as_ref().and_then(|id| id.parse().ok()).filter(|_| record.is_true_letter);
        let source =
            topic.zip(letter.source.partition.try_into().ok()).map(|(id, n)| TopicPartition::new(TopicId(id), n));
        let successor = successor.filter(|it| Some(it.partition) != source);
        let source = source.map(|named| successor.filter(|_| self.revives_mirrored).map_or(named, |it| it.partition));
        // A range without an epoch is from below level 6, where jobs passed the letters of a former source.
        let has_passed = |it: &LetterRange| {
            it.epoch == 0 && it.partition == Some(key_of(place)) && (it.start..it.end).contains(&record.offset)
        };
        match source.and_then(|source| self.progress.get_key_value(&source)) {
            Some((_, progress)) if successor.is_some() && progress.used.iter().any(has_passed) => Use::Untrusted,
            Some((_, progress)) if record.offset < unused_from(progress, &Some(key_of(place)), record.offset).start => {
                Use::Used
            }
            Some((source, _)) => Use::Revivable(*source),
            None => Use::Untrusted,
        }
    }
}

impl Jobs {
    /// `metadata` may be that of any topic.
    pub(crate) fn new(metadata: &Metadata, group: &str) -> Jobs {
        Jobs { group: group.to_string(), coordinator: Coordinator::new(metadata.clone(), text(group)) }
    }

    /// Returns `None` if there is no such share group, or if its coordinator knows no jobs.
    pub(crate) async fn status(&mut self) -> anyhow::Result<Option<Status>> {
        let request = ShareGroupDescribeRequest::default()
            .with_group_ids(vec![GroupId(text(&self.group))])
            .with_unknown_tagged_field(REDRIVE_TAG, Bytes::new());
        let code_of = |response: &ShareGroupDescribeResponse| response.groups.first().map_or(0, |one| one.error_code);
        let response = self.coordinator.call(DESCRIBE_VERSION, &request, DEADLINE, code_of).await?;
        let code = code_of(&response);
        if code != 0 && code != ErrorCode::GroupIdNotFound.code() {
            bail!("cannot describe group '{}': {}", self.group, code_name(code));
        }
        let tagged = response.groups.first().and_then(|group| group.unknown_tagged_fields.get(&REDRIVE_TAG));
        let Some(RedriveStatus { partitions, revives_mirrored }) =
            tagged.map(|bytes| Message::decode(&bytes[..])).transpose()?
        else {
            return Ok(None);
        };
        let last = redrive::summary(&partitions);
        let epochs = partitions
            .iter()
            .filter_map(|it| partition_of(&it.partition).zip(it.leader_epoch.map(LeaderEpoch)))
            .collect();
        let progress = partitions
            .into_iter()
            .filter_map(|it| Some((partition_of(&it.partition)?, it.progress.unwrap_or_default())));
        Ok(Some(Status { last, progress: progress.collect(), epochs, revives_mirrored }))
    }

    /// Call it only after [`Jobs::status`] has found that the coordinator knows jobs.
    pub(crate) async fn change(&mut self, redrive: &RedriveRequest) -> anyhow::Result<()> {
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(GroupId(text(&self.group)))
            .with_unknown_tagged_field(REDRIVE_TAG, redrive.encode_to_vec().into());
        let response = self.coordinator.call(ALTER_VERSION, &request, DEADLINE, |response| response.error_code).await?;
        let verb = if redrive.cancels { "cancel" } else { "start" };
        if response.error_code != 0 {
            let reason = response.error_message.map_or_else(|| code_name(response.error_code), |text| text.to_string());
            bail!("cannot {verb} the redrive: {reason}");
        }
        ensure!(
            response.unknown_tagged_fields.contains_key(&REDRIVE_TAG),
            "cannot {verb} the redrive; upgrade all nodes"
        );
        Ok(())
    }
}
