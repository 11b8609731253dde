//! The rights to read and change configs.

use super::rights::Rights;
use super::verdict::{Authorize, Verdict, denial, take_denied};
use crate::errors::Code;
use crate::handlers::configs::resource::{GROUP, TOPIC};
use highwater_config::definition::Change;
use highwater_config::dynamic::change_of;
use highwater_config::schedule::TARGET;
use highwater_config::share::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use highwater_config::topic::ACCEPTS_DEAD_LETTERS;
use highwater_metadata::access::acl::Operation::{Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write};
use highwater_metadata::group_change::GroupMember;
use highwater_registry::names::topic_of;
use highwater_security::acl::permissions::Permissions;
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::*;
use std::collections::BTreeSet;

/// Configs of brokers and loggers belong to the cluster, and so do those of unknown types.
fn resource(resource_type: i8, name: &str) -> Resource<'_> {
    match resource_type {
        TOPIC => Resource::Topic(name),
        GROUP => Resource::Group(name),
        _ => Resource::Cluster,
    }
}

/// Brokers write a schedule topic's records to its target without ACLs, so naming a target needs Write on it.
/// The target's readers get the schemas of the `topic`, so the client must be allowed to read those that exist.
pub(super) fn require_target(rights: &Rights<'_>, topic: &str, config: &str, value: Option<&str>) -> Result<(), Code> {
    if config == ACCEPTS_DEAD_LETTERS.name() && is_on(value) && rights.copies_need_grants() {
        return rights.require(Write, Resource::Topic(topic));
    }
    let Some(target) = value.map(str::trim).filter(|target| config == TARGET.name() && !target.is_empty()) else {
        return Ok(());
    };
    rights.require(Write, Resource::Topic(target))?;
    rights.require_source(Resource::Topic(topic))?;
    let image = rights.context.services.quorum.image();
    let opens_schemas = !rights.sees_topic(topic)
        && image.schedule_target(topic) != Some(target)
        && image.schemas.subjects.keys().any(|subject| topic_of(subject) == Some(topic));
    if opens_schemas { rights.require(Describe, Resource::Topic(topic)) } else { Ok(()) }
}

/// Dead letters may hold copies of a group's records. So a client that is denied those must not choose their topic.
fn refuse_denied_copies(
    rights: &Rights<'_>,
    resource: Resource<'_>,
    config: &str,
    value: Option<&str>,
) -> Result<(), Code> {
    let routes = is_on(value) && [DEAD_LETTER_TOPIC.name(), DEAD_LETTER_COPY.name()].contains(&config);
    let (Resource::Group(name), true) = (resource, routes) else { return Ok(()) };
    let image = rights.context.services.quorum.image();
    // The group may read further topics later, and a deletion makes it forget the present ones.
    let has_copies =
        config == DEAD_LETTER_COPY.name() || DEAD_LETTER_COPY.stored_or_default(image.configs.own_of_group(name));
    let members = image.groups.groups.get(name).into_iter().flat_map(|group| group.members.values());
    let subscribed = members.filter_map(|member| match &**member {
        GroupMember::Share(member) => Some(&member.subscribed_topics),
        _ => None,
    });
    let sources = BTreeSet::from_iter(subscribed.flatten());
    let needs_all = sources.is_empty() && rights.copies_need_grants();
    let falls_short = |own: &Permissions| own.is_denied_some_topic() || (needs_all && !own.is_granted_all_topics());
    if has_copies && rights.permissions.as_deref().is_some_and(falls_short) {
        rights.report_denial(AlterConfigs, resource);
        return Err(Code::GroupAuthorizationFailed);
    }
    sources.into_iter().try_for_each(|it| rights.require_source(Resource::Topic(it)))?;
    let named = value.filter(|_| config == DEAD_LETTER_TOPIC.name()).map(|target| target.trim().to_string());
    let target = named.or_else(|| DEAD_LETTER_TOPIC.stored(image.configs.own_of_group(name)));
    if let Some(target) = target.filter(|target| !target.is_empty() && rights.copies_need_grants()) {
        rights.require(Write, Resource::Topic(&target))?;
    }
    rights.refuse_if_denied(Read, resource)
}

fn is_on(value: Option<&str>) -> bool {
    value.map(str::trim).is_some_and(|value| !value.is_empty() && !value.eq_ignore_ascii_case("false"))
}

/// Checks the permissions to give these values to the configs of one resource.
fn require_change<'a>(
    rights: &Rights<'_>,
    resource_type: i8,
    name: &str,
    configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), Code> {
    let resource = resource(resource_type, name);
    rights.require(AlterConfigs, resource)?;
    for (config, value) in configs {
        // Some configs of the cluster decide which logins are trusted, so they need the permission that manages users.
        if resource == Resource::Cluster && change_of(config) == Change::ByAdministrator {
            rights.require(Alter, Resource::Cluster)?;
        }
        refuse_denied_copies(rights, resource, config, value)?;
        require_target(rights, name, config, value)?;
    }
    Ok(())
}

impl Authorize for DescribeConfigsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeConfigsResponse> {
        let denied = take_denied(
            &mut self.resources,
            |asked| rights.require(DescribeConfigs, resource(asked.resource_type, &asked.resource_name)),
            |asked, code| {
                describe_configs_response::DescribeConfigsResult::default()
                    .with_resource_type(asked.resource_type)
                    .with_resource_name(asked.resource_name.clone())
                    .with_error_code(code)
                    .with_error_message(Some(denial()))
            },
        );
        Verdict::amend(move |response: &mut DescribeConfigsResponse, _| response.results.extend(denied))
    }
}

impl Authorize for AlterConfigsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AlterConfigsResponse> {
        let denied = take_denied(
            &mut self.resources,
            |asked| {
                let configs = asked.configs.iter().map(|config| (&*config.name, config.value.as_deref()));
                require_change(rights, asked.resource_type, &asked.resource_name, configs)
            },
            |asked, code| {
                alter_configs_response::AlterConfigsResourceResponse::default()
                    .with_resource_type(asked.resource_type)
                    .with_resource_name(asked.resource_name.clone())
                    .with_error_code(code)
                    .with_error_message(Some(denial()))
            },
        );
        Verdict::amend(move |response: &mut AlterConfigsResponse, _| response.responses.extend(denied))
    }
}

impl Authorize for IncrementalAlterConfigsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<IncrementalAlterConfigsResponse> {
        let denied = take_denied(
            &mut self.resources,
            |asked| {
                let configs = asked.configs.iter().map(|config| (&*config.name, config.value.as_deref()));
                require_change(rights, asked.resource_type, &asked.resource_name, configs)
            },
            |asked, code| {
                incremental_alter_configs_response::AlterConfigsResourceResponse::default()
                    .with_resource_type(asked.resource_type)
                    .with_resource_name(asked.resource_name.clone())
                    .with_error_code(code)
                    .with_error_message(Some(denial()))
            },
        );
        Verdict::amend(move |response: &mut IncrementalAlterConfigsResponse, _| response.responses.extend(denied))
    }
}

impl Authorize for ListConfigResourcesRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ListConfigResourcesResponse> {
        Verdict::whole(rights.require(DescribeConfigs, Resource::Cluster), |code| {
            ListConfigResourcesResponse::default().with_error_code(code)
        })
    }
}
