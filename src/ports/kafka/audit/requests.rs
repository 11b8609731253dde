//! The audit lines of changes that a broker makes without the controller: in logs, groups and loggers.

use super::lines::{self, ItemResult};
use super::losses::{self, WithLosses};
use super::objects::topic_name;
use super::pending::{Change, Pending};
use crate::authorize::proof::Authorized;
use crate::authorize::share_groups::redrive_in;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::handlers::configs::resource::{BROKER_LOGGER, SET};
use crate::handlers::groups::offsets::BY_ID;
use highwater_ids::TopicId;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use kafka_protocol::messages::*;
use serde_json::json;
use std::collections::HashMap;

fn result(code: Option<i16>) -> ItemResult {
    code.map(|code| Code::try_from_code(code).map_or(Ok(()), |code| Err(ErrorReply::new(code, ""))))
}

/// The error codes of a response, by topic and partition.
#[derive(Default)]
struct PartitionCodes<'a>(HashMap<(&'a str, i32), i16>);

impl<'a> PartitionCodes<'a> {
    /// If a partition has several rows, success counts, so that a repetition cannot hide a change.
    fn add(&mut self, topic: &'a str, rows: impl Iterator<Item = (i32, i16)>) {
        for (partition, code) in rows {
            let known = self.0.entry((topic, partition)).or_insert(code);
            *known = if code == 0 { 0 } else { *known };
        }
    }

    fn result(&self, topic: &'a str, partition: i32) -> ItemResult {
        result(self.0.get(&(topic, partition)).copied())
    }
}

/// Runs the handler of DeleteRecords, once the losses of the request are known.
pub(crate) async fn audited_purge<F: Future<Output = DeleteRecordsResponse>>(
    context: &RequestContext,
    authorized: Authorized<DeleteRecordsRequest>,
    handler: impl FnOnce(Authorized<DeleteRecordsRequest>) -> F,
) -> DeleteRecordsResponse {
    let pending = Pending::begin(context, &losses::of_purge(context, authorized.request.clone()).await);
    pending.finish(handler(authorized).await)
}

impl Change for WithLosses<DeleteRecordsRequest> {
    type Response = DeleteRecordsResponse;

    fn has_losses(&self) -> bool {
        self.has_any()
    }

    fn write_lines(&self, context: &RequestContext, _: &Image, response: Option<&DeleteRecordsResponse>) {
        let mut codes = PartitionCodes::default();
        for topic in response.iter().flat_map(|response| &response.topics) {
            codes.add(&topic.name, topic.partitions.iter().map(|row| (row.partition_index, row.error_code)));
        }
        for (place, topic) in self.change.topics.iter().enumerate() {
            let mut lost = self.of(place);
            for asked in &topic.partitions {
                let (name, partition) = (topic.name.as_str(), asked.partition_index);
                let object = || json!({ "topic": name, "partition": partition, "before_offset": asked.offset });
                lines::lossy_change(context, codes.result(name, partition), &mut lost, &object);
            }
        }
    }
}

impl Change for AlterReplicaLogDirsRequest {
    type Response = AlterReplicaLogDirsResponse;

    fn write_lines(&self, context: &RequestContext, _: &Image, response: Option<&AlterReplicaLogDirsResponse>) {
        let mut codes = PartitionCodes::default();
        for topic in response.iter().flat_map(|response| &response.results) {
            codes.add(&topic.topic_name, topic.partitions.iter().map(|row| (row.partition_index, row.error_code)));
        }
        for (dir, topic) in self.dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic))) {
            for partition in &topic.partitions {
                let name = topic.name.as_str();
                let object = || json!({ "topic": name, "partition": partition, "log_dir": dir.path.as_str() });
                lines::change(context, codes.result(name, *partition), &object);
            }
        }
    }
}

impl Change for WriteTxnMarkersRequest {
    type Response = WriteTxnMarkersResponse;

    fn write_lines(&self, context: &RequestContext, _: &Image, response: Option<&WriteTxnMarkersResponse>) {
        for (place, marker) in self.markers.iter().enumerate() {
            let mut codes = PartitionCodes::default();
            for topic in response.and_then(|response| response.markers.get(place)).iter().flat_map(|it| &it.topics) {
                codes.add(&topic.name, topic.partitions.iter().map(|row| (row.partition_index, row.error_code)));
            }
            for topic in &marker.topics {
                for partition in &topic.partition_indexes {
                    lines::change(context, codes.result(&topic.name, *partition), &|| {
                        json!({
                            "topic": topic.name.as_str(),
                            "partition": partition,
                            "producer_id": marker.producer_id.0,
                            "producer_epoch": marker.producer_epoch,
                            "marker": if marker.transaction_result { "commit" } else { "abort" },
                        })
                    });
                }
            }
        }
    }
}

impl Change for DeleteGroupsRequest {
    type Response = DeleteGroupsResponse;

    fn write_lines(&self, context: &RequestContext, _: &Image, response: Option<&DeleteGroupsResponse>) {
        for (place, group) in self.groups_names.iter().enumerate() {
            let row = response.and_then(|response| response.results.get(place));
            lines::change(context, result(row.map(|row| row.error_code)), &|| json!({ "group": group.as_str() }));
        }
    }
}

impl Change for OffsetDeleteRequest {
    type Response = OffsetDeleteResponse;

    fn write_lines(&self, context: &RequestContext, _: &Image, response: Option<&OffsetDeleteResponse>) {
        let mut codes = PartitionCodes::default();
        for topic in response.iter().flat_map(|response| &response.topics) {
            codes.add(&topic.name, topic.partitions.iter().map(|row| (row.partition_index, row.error_code)));
        }
        let of_group = || result(response.map(|response| response.error_code));
        for topic in &self.topics {
            for asked in &topic.partitions {
                let (name, partition) = (topic.name.as_str(), asked.partition_index);
                let object = || json!({ "group": self.group_id.as_str(), "topic": name, "partition": partition });
                lines::change(context, codes.result(name, partition).or_else(of_group), &object);
            }
        }
    }
}

impl Change for AlterShareGroupOffsetsRequest {
    type Response = AlterShareGroupOffsetsResponse;

    fn write_lines(&self, context: &RequestContext, _: &Image, response: Option<&AlterShareGroupOffsetsResponse>) {
        let mut codes = PartitionCodes::default();
        for topic in response.iter().flat_map(|response| &response.responses) {
            codes.add(&topic.topic_name, topic.partitions.iter().map(|row| (row.partition_index, row.error_code)));
        }
        let of_group = || result(response.map(|response| response.error_code));
        if let Some(redrive) = redrive_in(self) {
            let (id, action) =
                (redrive.id.chars().take(36).collect::<String>(), if redrive.cancels { "cancel" } else { "start" });
            return lines::change(
                context,
                of_group(),
                &|| json!({ "group": self.group_id.as_str(), "redrive": id, "action": action }),
            );
        }
        for topic in &self.topics {
            for asked in &topic.partitions {
                let (group, name, partition) =
                    (self.group_id.as_str(), topic.topic_name.as_str(), asked.partition_index);
                let object =
                    || json!({ "group": group, "topic": name, "partition": partition, "offset": asked.start_offset });
                lines::change(context, codes.result(name, partition).or_else(of_group), &object);
            }
        }
    }
}

impl Change for DeleteShareGroupOffsetsRequest {
    type Response = DeleteShareGroupOffsetsResponse;

    fn write_lines(&self, context: &RequestContext, _: &Image, response: Option<&DeleteShareGroupOffsetsResponse>) {
        let rows = response.iter().flat_map(|response| &response.responses);
        let codes: HashMap<&str, i16> = rows.map(|row| (row.topic_name.as_str(), row.error_code)).collect();
        for name in self.topics.iter().map(|topic| topic.topic_name.as_str()) {
            let code = codes.get(name).copied().or(response.map(|response| response.error_code));
            lines::change(context, result(code), &|| json!({ "group": self.group_id.as_str(), "topic": name }));
        }
    }
}

/// Tools reset offsets with a commit from outside the group. The commits of members are routine.
impl Change for OffsetCommitRequest {
    type Response = OffsetCommitResponse;

    fn is_audited(&self, context: &RequestContext) -> bool {
        self.generation_id_or_member_epoch < 0
            && context.services.state.commit_streaks.admit(context.connection, &self.group_id, clock::now())
    }

    fn write_lines(&self, context: &RequestContext, before: &Image, response: Option<&OffsetCommitResponse>) {
        for (topic_place, topic) in self.topics.iter().enumerate() {
            let name = match context.version >= BY_ID {
                true => topic_name(before, TopicId(topic.topic_id)),
                false => topic.name.to_string(),
            };
            for (place, asked) in topic.partitions.iter().enumerate() {
                let row = response.and_then(|response| response.topics.get(topic_place)?.partitions.get(place));
                lines::change(context, result(row.map(|row| row.error_code)), &|| {
                    json!({
                        "group": self.group_id.as_str(),
                        "topic": name,
                        "partition": asked.partition_index,
                        "offset": asked.committed_offset,
                    })
                });
            }
        }
    }
}

/// Only the levels of loggers. All other configs go through the controller.
impl Change for IncrementalAlterConfigsRequest {
    type Response = IncrementalAlterConfigsResponse;

    fn is_audited(&self, _: &RequestContext) -> bool {
        !self.validate_only && self.resources.iter().any(|resource| resource.resource_type == BROKER_LOGGER)
    }

    fn write_lines(&self, context: &RequestContext, _: &Image, response: Option<&IncrementalAlterConfigsResponse>) {
        let loggers = self.resources.iter().enumerate().filter(|(_, it)| it.resource_type == BROKER_LOGGER);
        for (place, resource) in loggers {
            let code = response.and_then(|response| response.responses.get(place)).map(|row| row.error_code);
            for config in &resource.configs {
                let level = config.value.as_deref().filter(|_| config.config_operation == SET);
                lines::change(context, result(code), &|| json!({ "logger": config.name.as_str(), "level": level }));
            }
        }
    }
}
