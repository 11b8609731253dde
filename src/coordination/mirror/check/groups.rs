//! Checks that the offsets of a source's groups can be read, and lists the parts of groups that stay behind.

use super::report::{Report, Severity};
use crate::source::client::{Source, Target};
use crate::source::metadata::SourceMetadata;
use crate::sync::error::SyncError;
use crate::sync::selection::Selection;
use crate::sync::source_groups::{self, ListedGroup};
use highwater_ids::BrokerId;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::protocol::StrBytes;

const GROUPS_PER_REQUEST: usize = 200;
/// Kafka's numbers for the resource type "group", and for a value that the group itself sets.
const GROUP_RESOURCE: i8 = 32;
const SET_ON_GROUP: i8 = 8;

pub(crate) async fn check(
    source: &Source,
    selection: &Selection,
    metadata: &SourceMetadata,
    report: &mut Report,
) -> Result<(), SyncError> {
    if !selection.copies_groups() {
        let problem = "No group's offsets are copied, so groups would begin at their auto.offset.reset.";
        report.add(Severity::Warning, "groups", "", problem, "Add --groups '.*', or a narrower pattern.");
        return Ok(());
    }
    for broker in metadata.brokers.keys().copied() {
        let listed = source_groups::list(source, broker).await;
        let listed = listed.inspect_err(|error| report.failure("groups", "", error, "Describe on the groups"));
        let (matching, others): (Vec<ListedGroup>, Vec<ListedGroup>) =
            listed.unwrap_or_default().into_iter().partition(|group| selection.has_group(&group.name));
        for group in others {
            let problem = "It does not match --groups, so its offsets stay behind.";
            report.add(Severity::Note, "group", &group.name, problem, "Widen the pattern if it will move here.");
        }
        let found = source_groups::positions(source, broker, &matching, false).await?;
        for (group, found) in matching.iter().zip(found) {
            match found {
                Err(error) => report.failure("group", &group.name, &error, "Describe on the group"),
                Ok(found) if found.offsets.iter().any(|it| !selection.has_topic(&it.topic)) => {
                    let problem = "It has offsets in topics that the link does not copy, and those stay behind.";
                    report.add(Severity::Note, "group", &group.name, problem, "Copy all topics that it still reads.");
                }
                Ok(_) => {}
            }
            if group.is_share {
                let problem = "Only its start offsets are copied, so records that it has finished above them come \
                               again, and delivery counts begin at zero.";
                report.add(Severity::Note, "share group", &group.name, problem, "Let it finish its records first.");
            }
        }
        configs(source, broker, &matching, report).await;
        report.groups.extend(matching.into_iter().map(|group| group.name));
    }
    report.groups.sort();
    if report.groups.is_empty() {
        let remedy = "The pattern must match whole names, and the link's principal needs Describe on the groups.";
        report.add(Severity::Warning, "groups", "", "No group matches yet.", remedy);
    }
    Ok(())
}

/// Lists the configs that groups set. The link does not need them, so a refusal is only a note.
async fn configs(source: &Source, broker: BrokerId, groups: &[ListedGroup], report: &mut Report) {
    let remedy = "Set those that it needs with `highwater group config set`.";
    let groups = Vec::from_iter(groups.iter().filter(|group| group.may_have_configs));
    for groups in groups.chunks(GROUPS_PER_REQUEST) {
        let mut request = DescribeConfigsRequest::default();
        for group in groups {
            let resource = DescribeConfigsResource::default().with_resource_type(GROUP_RESOURCE);
            let resource = resource.with_resource_name(StrBytes::from_string(group.name.clone()));
            request.resources.push(resource.with_configuration_keys(None));
        }
        let results = source.call(Target::Broker(broker), 1..=4, &request).await.map(|response| response.results);
        let results = results.unwrap_or_default();
        for ListedGroup { name, .. } in groups {
            let Some(result) = results.iter().find(|it| it.resource_name.as_str() == name && it.error_code == 0) else {
                let problem = "The source does not show whether it has configs, and the link copies none.";
                report.add(Severity::Note, "group", name, problem, remedy);
                continue;
            };
            for config in result.configs.iter().filter(|config| config.config_source == SET_ON_GROUP) {
                let (key, value) = (config.name.as_str(), config.value.as_deref().unwrap_or_default());
                let problem = format!("{key}={value} is not copied, because the link copies no configs of groups.");
                report.add(Severity::Warning, "group", name, problem, remedy);
            }
        }
    }
}
