//! Turns declared changes into the items of intents, by the rules of the services that make such changes one by one.

use crate::context::errors;
use crate::context::parts::AdminParts;
use crate::{configs, quotas, topics};
use highwater_admin_api::access::acl_message;
use highwater_admin_api::role::{CallerRole, Role};
use highwater_ids::TopicId;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::command::ConfigChange;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, IntentAnswer, IntentError, PartitionsIntent, TopicIntent};
use highwater_metadata::losses::LossyChange;
use highwater_proto::admin::DeclaredChange;
use highwater_proto::admin::declared_change::Kind;
use highwater_security::acl::validation::validate;
use tonic::Status;

/// The changes of one call, which are all of one kind.
#[derive(Default)]
pub(super) struct Batch {
    created: Vec<TopicIntent>,
    grown: Vec<PartitionsIntent>,
    pub configs: Vec<ConfigChange>,
    pub pruned: Vec<TopicId>,
    pub access: Vec<AccessChange>,
}

/// Fails unless the changes are all of one kind, or all concern schemas.
pub(super) fn kinds(changes: Vec<DeclaredChange>) -> Result<Vec<Kind>, Status> {
    let kinds = changes.into_iter().map(|change| change.kind).collect::<Option<Vec<Kind>>>();
    let is_alike = |pair: &[Kind]| {
        std::mem::discriminant(&pair[0]) == std::mem::discriminant(&pair[1]) || pair.iter().all(is_of_schemas)
    };
    let kinds = kinds.filter(|kinds| kinds.windows(2).all(is_alike));
    kinds.ok_or_else(|| Status::invalid_argument("all changes of one call must be of one known kind"))
}

pub(super) fn is_of_schemas(kind: &Kind) -> bool {
    matches!(kind, Kind::AddSchema(_) | Kind::AlterSchemaSettings(_) | Kind::DeleteSubject(_))
}

impl Batch {
    /// Checks a change and the caller's role. Users and schemas are not added, because they need no common intent.
    pub(super) fn add(
        &mut self,
        parts: &AdminParts,
        image: &Image,
        role: CallerRole,
        kind: &Kind,
    ) -> Result<(), Status> {
        match kind {
            Kind::CreateTopic(request) => self.created.push(topics::new_topic(image, request.clone())?),
            Kind::GrowTopic(request) => {
                check_not_mirrored(image, &request.topic)?;
                self.grown.push(PartitionsIntent {
                    topic: request.topic.clone(),
                    count: request.count,
                    assignments: None,
                });
            }
            Kind::AlterConfigs(request) => {
                configs::check_role(role, request)?;
                request.topic.iter().try_for_each(|topic| check_not_mirrored(image, topic))?;
                self.configs.push(configs::change(parts, image, request)?);
            }
            Kind::PruneTopic(request) => {
                let id = errors::find_topic(image, &request.name)?.id;
                image.check_prunable(id).map_err(|error| Status::failed_precondition(error.to_string()))?;
                self.pruned.push(id);
            }
            Kind::AddAcl(message) | Kind::RemoveAcl(message) => {
                role.require(Role::Admin, "changing ACLs")?;
                let acl = acl_message::decode(message).map_err(Status::invalid_argument)?;
                let change = if matches!(kind, Kind::AddAcl(_)) {
                    validate(&acl).map_err(|error| Status::invalid_argument(error.to_string()))?;
                    AccessChange::AddAcl(acl)
                } else {
                    AccessChange::RemoveAcl(acl)
                };
                self.access.push(change);
            }
            Kind::AlterQuotas(request) => self.access.push(quotas::change(request.clone()).map_err(errors::of_quota)?),
            Kind::SetPassword(_) | Kind::DeleteUser(_) => role.require(Role::Admin, "changing users")?,
            Kind::AddSchema(_) | Kind::AlterSchemaSettings(_) | Kind::DeleteSubject(_) => {}
        }
        Ok(())
    }

    /// Submits the new topics, partitions or configs. Returns the result of each, with the id of a new topic.
    pub(super) async fn submit_topics(
        &self,
        parts: &AdminParts,
        validate_only: bool,
    ) -> Result<Vec<Result<Option<TopicId>, IntentError>>, Status> {
        let intent = if !self.created.is_empty() {
            Intent::CreateTopics { topics: self.created.clone(), validate_only }
        } else if !self.grown.is_empty() {
            Intent::CreatePartitions { topics: self.grown.clone(), validate_only }
        } else if !self.configs.is_empty() {
            Intent::SetConfigs { changes: self.configs.clone(), validate_only }
        } else {
            return Ok(Vec::new());
        };
        match parts.submit(intent).await? {
            IntentAnswer::Topics(all) => {
                Ok(all.into_iter().map(|one| one.map(|topic| self.grown.is_empty().then_some(topic.id))).collect())
            }
            IntentAnswer::Results(all) => Ok(all.into_iter().map(|one| one.map(|()| None)).collect()),
            _ => Err(errors::of_mismatch()),
        }
    }

    pub(super) fn lossy_changes(&self) -> Vec<LossyChange> {
        let deletions = self.pruned.iter().copied().map(LossyChange::Delete);
        deletions.chain(self.configs.iter().cloned().map(LossyChange::Configs)).collect()
    }
}

/// A link would undo the change in its next round.
fn check_not_mirrored(image: &Image, name: &str) -> Result<(), Status> {
    match image.mirrors.is_read_only(errors::find_topic(image, name)?.id) {
        true => Err(Status::failed_precondition(format!(
            "topic '{name}' is a mirror, which follows its source; change it there, or promote it first"
        ))),
        false => Ok(()),
    }
}
