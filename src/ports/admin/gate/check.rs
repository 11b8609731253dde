//! The checks of the names in a request that several methods share.

use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_config::definition::Change;
use highwater_config::dynamic::change_of;
use highwater_config::schedule::TARGET;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_config::topic::ACCEPTS_DEAD_LETTERS;
use highwater_metadata::access::acl::Operation::{self, *};
use highwater_proto::admin::*;
use highwater_registry::access;
use highwater_registry::names::{context_of, qualified};
use highwater_registry::settings::Mode;
use highwater_security::acl::resource::Resource::{self, Cluster, Group, Topic};
use std::collections::HashMap;
use tonic::Status;

pub(super) type Verdict = Result<(), Status>;

/// The caller of one method.
pub(super) struct Check<'a> {
    pub acls: &'a CallerAcls,
    /// The role that the method needs from callers without ACLs.
    pub role: Role,
    /// Refuses a caller that lacks this role.
    pub require_role: &'a dyn Fn() -> Verdict,
}

impl Check<'_> {
    /// Needs a grant or the method's role, and no denial.
    pub(super) fn needs(&self, operation: Operation, resource: Resource<'_>) -> Verdict {
        self.acls.require(operation, resource, Some(self.role))
    }

    /// Needs a grant. No role gives records.
    pub(super) fn needs_grant(&self, operation: Operation, resource: Resource<'_>) -> Verdict {
        self.acls.require(operation, resource, None)
    }

    /// Checks the topics that a method for operators names. The empty name stands for none.
    pub(super) fn needs_topics(&self, operation: Operation, names: impl IntoIterator<Item: AsRef<str>>) -> Verdict {
        names.into_iter().filter(|name| !name.as_ref().is_empty()).try_for_each(|name| {
            self.needs(Describe, Topic(name.as_ref()))?;
            self.needs(operation, Topic(name.as_ref()))
        })
    }

    /// As on the Kafka port, a grant on the cluster is enough, whatever the topic's own ACLs say. A role counts only if
    /// neither has a denial.
    fn needs_cluster_or_topic(&self, on_cluster: Operation, on_topic: &[Operation], topic: &str) -> Verdict {
        let is_granted = |operation, resource| self.acls.allows(operation, resource, None);
        if is_granted(on_cluster, Cluster) || on_topic.iter().all(|operation| is_granted(*operation, Topic(topic))) {
            return Ok(());
        }
        on_topic.iter().try_for_each(|operation| self.needs(*operation, Topic(topic)))?;
        self.needs(on_cluster, Cluster)
    }

    pub(super) fn create_topic(&self, request: &CreateTopicRequest) -> Verdict {
        self.needs_cluster_or_topic(Create, &[Create], &request.name)?;
        self.route_from_topic(&request.name, &request.configs)
    }

    pub(super) fn delete_topic(&self, request: &DeleteTopicRequest) -> Verdict {
        self.needs_cluster_or_topic(Delete, &[Delete, Describe], &request.name)
    }

    pub(super) fn elect_leaders(&self, request: &ElectLeadersRequest) -> Verdict {
        if self.acls.allows(Alter, Cluster, None) { Ok(()) } else { self.change_replicas([&request.topic]) }
    }

    pub(super) fn change_replicas(&self, topics: impl IntoIterator<Item: AsRef<str>>) -> Verdict {
        self.needs(Alter, Cluster)?;
        self.needs_topics(Alter, topics)
    }

    /// The configs of brokers need the method's role.
    pub(super) fn configs(&self, operation: Operation, topic: Option<&str>, group: Option<&str>) -> Verdict {
        match (topic, group) {
            (None, None) => (self.require_role)().and_then(|()| self.needs(operation, Cluster)),
            _ => topic.map(Topic).into_iter().chain(group.map(Group)).try_for_each(|it| self.needs(operation, it)),
        }
    }

    /// `routing.rs` checks the topics of a group that gets dead letters, because the request does not name them.
    pub(super) fn alter_configs(&self, request: &AlterConfigsRequest) -> Verdict {
        let AlterConfigsRequest { topic, group, set, unset, .. } = request;
        self.configs(AlterConfigs, topic.as_deref(), group.as_deref())?;
        if let Some(topic) = topic {
            return self.route_from_topic(topic, set);
        }
        if group.is_some() {
            let target = value_of(set, DEAD_LETTER_TOPIC.name());
            return target.map_or(Ok(()), |target| self.needs_grant(Write, Topic(target)));
        }
        let decides_trust = set.keys().chain(unset).any(|name| change_of(name) == Change::ByAdministrator);
        if decides_trust { self.needs(Alter, Cluster) } else { Ok(()) }
    }

    /// Brokers copy records without asking the ACLs, so the caller must be allowed to copy them itself.
    fn route_from_topic(&self, topic: &str, configs: &HashMap<String, String>) -> Verdict {
        if let Some(target) = value_of(configs, TARGET.name()) {
            self.copy_records(topic, target)?;
        }
        match value_of(configs, ACCEPTS_DEAD_LETTERS.name()) {
            Some(value) if !value.eq_ignore_ascii_case("false") => self.needs_grant(Write, Topic(topic)),
            _ => Ok(()),
        }
    }

    pub(super) fn copy_records(&self, source: &str, target: &str) -> Verdict {
        self.needs_grant(Write, Topic(target))?;
        self.needs_grant(Read, Topic(source))?;
        // The target's readers also get the source's schemas.
        self.needs(Describe, Topic(source))
    }

    /// The service selects and checks the topics of a request with `all_topics`.
    pub(super) fn reset_offsets(&self, request: &ResetOffsetsRequest) -> Verdict {
        self.needs(Read, Group(&request.name))?;
        request.topics.iter().try_for_each(|selection| self.needs(Read, Topic(&selection.topic)))
    }

    /// Checks a subject or a context. The services check a subject again if they resolve its alias.
    pub(super) fn needs_scope(&self, operation: Operation, scope: &str) -> Verdict {
        let scope = qualified("", scope);
        let (resource_type, name) = access::resource(&scope);
        self.needs(operation, Resource::of(resource_type, name))
    }

    pub(super) fn alter_schema_settings(&self, scope: &str, mode: Option<&str>) -> Verdict {
        self.needs_scope(AlterConfigs, scope)?;
        // An imported id is taken from the whole context.
        let is_import = mode.is_some_and(|mode| Mode::parse(mode) == Ok(Mode::Import));
        if is_import { self.needs(AlterConfigs, Cluster) } else { Ok(()) }
    }

    /// A schema makes its imports readable, so its author must be able to read them already.
    pub(super) fn add_schema(&self, version: &SchemaVersion) -> Verdict {
        let subject = qualified("", &version.subject);
        self.needs_scope(Write, &subject)?;
        if version.deleted {
            self.needs_scope(Delete, &subject)?;
        }
        let mut imported = version.references.iter().map(|it| qualified(context_of(&subject), &it.subject));
        imported.try_for_each(|subject| self.needs_scope(Describe, &subject))
    }

    pub(super) fn import_schemas(&self, request: &ImportSchemasRequest) -> Verdict {
        self.needs(AlterConfigs, Cluster)?;
        request.versions.iter().try_for_each(|version| self.add_schema(version))?;
        request.skipped.iter().try_for_each(|skipped| self.needs_scope(Write, &skipped.subject))?;
        request.scopes.iter().try_for_each(|scope| self.needs_scope(AlterConfigs, &scope.scope))
    }

    /// Each change needs the ACLs of the method that would make it alone.
    pub(super) fn declared(&self, changes: &[DeclaredChange]) -> Verdict {
        use declared_change::Kind::*;
        changes.iter().flat_map(|change| &change.kind).try_for_each(|kind| match kind {
            CreateTopic(request) => self.create_topic(request),
            GrowTopic(request) => self.needs(Alter, Topic(&request.topic)),
            AlterConfigs(request) => self.alter_configs(request),
            PruneTopic(request) => self.delete_topic(request),
            AddAcl(_) | RemoveAcl(_) | SetPassword(_) | DeleteUser(_) => self.needs(Alter, Cluster),
            AlterQuotas(_) => self.needs(Operation::AlterConfigs, Cluster),
            AddSchema(version) if version.id > 0 => {
                self.add_schema(version).and_then(|()| self.needs(Operation::AlterConfigs, Cluster))
            }
            AddSchema(version) => self.add_schema(version),
            AlterSchemaSettings(request) => self.alter_schema_settings(&request.scope, request.mode.as_deref()),
            DeleteSubject(request) => self.needs_scope(Delete, &request.subject),
        })
    }
}

/// Returns the value as it would be stored, unless it is empty.
fn value_of<'a>(configs: &'a HashMap<String, String>, name: &str) -> Option<&'a str> {
    configs.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
}
