//! Checks who may send a share group's dead records to a topic. Brokers write dead letters without asking the ACLs.
//!
//! `gate/check.rs` has checked the topic that a request names. This check finds the topics that it does not name.

use crate::context::parts::AdminParts;
use crate::groups::GroupsService;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_config::share::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use highwater_metadata::access::acl::Operation::{AlterConfigs, Read, Write};
use highwater_metadata::group_change::GroupMember;
use highwater_proto::admin::AlterConfigsRequest;
use highwater_security::acl::resource::Resource;
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::Status;

pub(crate) async fn check_dead_letters(
    parts: &Arc<AdminParts>,
    acls: &CallerAcls,
    AlterConfigsRequest { group, set, unset, .. }: &AlterConfigsRequest,
) -> Result<(), Status> {
    let is_on = |value: &&str| !value.is_empty() && !value.eq_ignore_ascii_case("false");
    let (topic_config, copy_config) = (DEAD_LETTER_TOPIC.name(), DEAD_LETTER_COPY.name());
    let given = |name: &str| set.get(name).map(|value| value.trim());
    let begins = given(topic_config).is_some_and(|it| !it.is_empty()) || given(copy_config).filter(is_on).is_some();
    let Some(group) = group.as_ref().filter(|_| begins && acls.is_limited()) else { return Ok(()) };

    let image = parts.proven_image().await?;
    let own = image.configs.own_of_group(group);
    let after = |name: &str| given(name).or_else(|| own(name).filter(|_| !unset.iter().any(|it| it == name)));
    // The group may read further topics later. So copies need the grant with which the Kafka port allows them too.
    let has_copies = after(copy_config).filter(is_on).is_some();
    if has_copies {
        acls.require(AlterConfigs, Resource::Group(group), None)?;
        if acls.permissions().is_some_and(|own| own.is_denied_some_topic()) {
            return Err(Status::permission_denied(format!(
                "an ACL denies you some topics, and group '{group}' could come to read those; so you \
                 cannot choose where its dead records are copied to"
            )));
        }
    }
    let described = GroupsService { parts: parts.clone() }.partitions_of(group).await?;
    let members = image.groups.groups.get(group).into_iter().flat_map(|group| group.members.values());
    let subscribed = members.filter_map(|member| match &**member {
        GroupMember::Share(member) => Some(&member.subscribed_topics),
        _ => None,
    });
    let sources = BTreeSet::from_iter(described.iter().map(|row| &row.topic).chain(subscribed.flatten()));
    if has_copies && sources.is_empty() && acls.permissions().is_some_and(|own| !own.is_granted_all_topics()) {
        return Err(Status::permission_denied(format!(
            "group '{group}' reads no topic yet, so copies of its dead records need an ACL to read all topics; start \
             one of its consumers first"
        )));
    }
    let target = after(topic_config).filter(|target| !target.is_empty());
    for (operation, topic) in sources.into_iter().map(|it| (Read, it.as_str())).chain(target.map(|it| (Write, it))) {
        acls.require(operation, Resource::Topic(topic), None).map_err(|refusal| match acls.sees_topic(topic) {
            true => refusal,
            false => Status::permission_denied(format!(
                "dead letters need ACLs to read all topics of group '{group}', and to write its dead-letter topic"
            )),
        })?;
    }
    Ok(())
}
