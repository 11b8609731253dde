//! Names the feature that each command, intent and config needs. The matches list every command and intent, so a new
//! one has to choose its level. Add a new config to `of_config` yourself.

use super::access::acl::ResourceType;
use super::access::change::AccessChange;
use super::bucket_change::BucketChange;
use super::command::{Command, ConfigChange};
use super::group_change::GroupChange;
use super::intent::Intent;
use super::levels::Feature;
use super::mirror_change::{LeaderReport, MirrorChange};
use super::schemas::upload;
use highwater_config::{definition, dynamic, storage, topic};
use highwater_proto::metadata::change::Kind;
use highwater_proto::metadata::{Change, SchemasChange};
use prost::Message;
use std::collections::BTreeMap;

impl Command {
    /// Returns the newest feature that the command uses.
    pub fn feature(&self) -> Option<Feature> {
        match self {
            Command::RegisterBroker(_)
            | Command::FenceBrokers { .. }
            | Command::UnfenceBroker { .. }
            | Command::BeginShutdown { .. }
            | Command::UnregisterBroker { .. }
            | Command::DeleteTopics { .. }
            | Command::CreatePartitions { .. }
            | Command::AlterIsr { .. }
            | Command::ElectLeaders { .. }
            | Command::AllocateProducerIds { .. }
            | Command::FinalizeFeature { .. }
            | Command::FormCluster { .. }
            | Command::AlterReassignments { .. }
            | Command::SetDraining { .. }
            | Command::GrowMirrorTopics { .. }
            | Command::CommitTier { .. }
            | Command::ReportLoss { .. }
            | Command::ReportDamage { .. } => None,
            Command::CreateTopics { topics } => newest(topics.iter().map(|topic| of_configs(&topic.configs))),
            Command::SetConfigs { changes } => newest(changes.iter().map(of_config_change)),
            Command::ChangeGroups { changes } => of_group_changes(changes),
            Command::ChangeAccess { changes } => of_access_changes(changes),
            Command::ChangeMirrors { changes } => of_mirror_changes(changes),
            Command::CreateMirrorTopics { topics, .. } => {
                newest(topics.iter().map(|(topic, _)| of_configs(&topic.configs)))
            }
            Command::ChangeBucket(change) => of_bucket_change(change),
            Command::Change(encoded) => match Change::decode(&encoded[..]).ok().and_then(|change| change.kind) {
                Some(Kind::Notes(_) | Kind::EndWaitForVoter(_)) | None => None,
                Some(Kind::AwaitVoters(_)) => Some(Feature::ListedVoters),
                Some(Kind::Disks(_)) => Some(Feature::TierNotes),
                Some(Kind::Schemas(change)) => of_schemas_change(&change),
                Some(Kind::Hold(_)) => Some(Feature::Hold),
                Some(Kind::History(_)) => Some(Feature::Forks),
                Some(Kind::Leaders(_)) => Some(Feature::StoredPurges),
                Some(Kind::Set(_)) => Some(Feature::Sets),
            },
        }
    }
}

impl Intent {
    /// Returns the newest feature that the intent's commands would use.
    pub fn feature(&self) -> Option<Feature> {
        match self {
            Intent::DeleteTopics { .. }
            | Intent::CreatePartitions { .. }
            | Intent::AlterIsr { .. }
            | Intent::AllocateProducerIds { .. }
            | Intent::BeginShutdown { .. }
            | Intent::FenceSelf { .. }
            | Intent::ElectPreferred { .. }
            | Intent::AlterReassignments { .. }
            | Intent::ElectUnclean { .. }
            | Intent::SetDraining { .. }
            | Intent::MoveAway { .. }
            | Intent::UnregisterBroker { .. }
            | Intent::DescribeQuorum
            | Intent::ChangeVoters(_)
            | Intent::ReportDamage { .. }
            | Intent::ReportLoss { .. }
            | Intent::EnableGroups(_)
            | Intent::Balance(_)
            | Intent::GrowMirrorTopics { .. }
            | Intent::CommitTier { .. }
            | Intent::Barrier
            | Intent::Upgrade(_) => None,
            Intent::CreateTopics { topics, .. } => newest(topics.iter().map(|topic| of_configs(&topic.configs))),
            Intent::SetConfigs { changes, .. } => newest(changes.iter().map(of_config_change)),
            Intent::ChangeGroups(changes) => of_group_changes(changes),
            Intent::ChangeAccess(changes) => of_access_changes(changes),
            Intent::ChangeMirrors(changes) => of_mirror_changes(changes),
            Intent::CreateMirrorTopics { topics, .. } => {
                newest(topics.iter().map(|(topic, _)| of_configs(&topic.configs)))
            }
            Intent::ReportDisks(_) => Some(Feature::TierNotes),
            Intent::ChangeBucket(change) => of_bucket_change(change),
            Intent::ChangeSchemas(encoded) => {
                of_schemas_change(&SchemasChange::decode(&encoded[..]).unwrap_or_default())
            }
            Intent::EndHold(_) => Some(Feature::Hold),
            Intent::ChangeHistory(_) => Some(Feature::Forks),
            Intent::ChangeSet(_) => Some(Feature::Sets),
            Intent::ChangeByLeaders(_) => Some(Feature::StoredPurges),
        }
    }
}

/// Returns the feature that storing a config uses.
pub fn of_config(name: &str) -> Option<Feature> {
    match name {
        _ if name == topic::PROTECTED.name() => Some(Feature::Protection),
        _ if name == storage::SLOW_FOLLOWER_ENABLE.name() || name == storage::SLOW_FOLLOWER_DELAY_MIN.name() => {
            Some(Feature::SlowFollowerConfigs)
        }
        _ if dynamic::change_of(name) == definition::Change::ByAdministrator => Some(Feature::SignOn),
        _ => None,
    }
}

fn of_schemas_change(change: &SchemasChange) -> Option<Feature> {
    change.edits.iter().any(upload::is_large).then_some(Feature::LargeSchemas)
}

fn of_access_changes(changes: &[AccessChange]) -> Option<Feature> {
    let needs_sign_on = |change: &AccessChange| match change {
        AccessChange::AddAcl(acl) | AccessChange::RemoveAcl(acl) => acl.pattern.resource_type == ResourceType::Role,
        _ => matches!(change, AccessChange::SignOut { .. }),
    };
    changes.iter().any(needs_sign_on).then_some(Feature::SignOn)
}

fn of_mirror_changes(changes: &[MirrorChange]) -> Option<Feature> {
    let follows_source = |change: &MirrorChange| match change {
        MirrorChange::Report { report, .. } => matches!(report, LeaderReport::PassedFork(_)),
        _ => matches!(change, MirrorChange::Rejoin { .. } | MirrorChange::NoteSourceId { .. }),
    };
    changes.iter().any(follows_source).then_some(Feature::MirrorRejoin)
}

pub fn of_configs(configs: &BTreeMap<String, String>) -> Option<Feature> {
    newest(configs.keys().map(|name| of_config(name)))
}

pub fn of_config_change(change: &ConfigChange) -> Option<Feature> {
    newest(change.set.iter().filter(|(_, value)| value.is_some()).map(|(name, _)| of_config(name)))
}

fn of_group_changes(changes: &[GroupChange]) -> Option<Feature> {
    let mut members = changes.iter().flat_map(|change| &change.write).flat_map(|write| &write.put);
    members.any(|(_, member)| member.has_new_fields()).then_some(Feature::MemberFields)
}

fn of_bucket_change(change: &BucketChange) -> Option<Feature> {
    match change {
        BucketChange::RestorePartitions(restored) | BucketChange::RestoreTopic(restored) => {
            of_configs(&restored.configs)
        }
        BucketChange::Claim { .. }
        | BucketChange::Yield { .. }
        | BucketChange::TakeOver { .. }
        | BucketChange::BeginRestore { .. }
        | BucketChange::FinishRestore { .. } => None,
    }
}

fn newest(features: impl IntoIterator<Item = Option<Feature>>) -> Option<Feature> {
    features.into_iter().flatten().max_by_key(|feature| feature.level())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_restores_need_the_levels_of_their_configs() {
        use crate::{bucket_change::RestoredPartitions, command::NewTopic, mirror_change::TopicOrigin};
        let (id, name) = (highwater_ids::TopicId::default(), String::from("t"));
        let configs = BTreeMap::from([("highwater.protected".to_string(), "true".to_string())]);
        let new = NewTopic { name: name.clone(), id, assignments: Vec::new(), configs: configs.clone() };
        let origin = TopicOrigin { source_topic_id: id, source_epoch: Default::default() };
        let restored = RestoredPartitions { topic: id, name, configs, first: 0, partitions: Vec::new() };
        for command in [
            Command::CreateMirrorTopics { link: "old".into(), topics: vec![(new, origin)], at_ms: 0 },
            Command::ChangeBucket(BucketChange::RestorePartitions(restored.clone())),
            Command::ChangeBucket(BucketChange::RestoreTopic(restored)),
        ] {
            assert_eq!(command.feature(), Some(Feature::Protection), "{command:?}");
        }
    }

    #[test]
    fn a_config_can_be_deleted_at_every_level() {
        let set = |value: Option<&str>| Intent::SetConfigs {
            changes: vec![ConfigChange {
                resource: crate::command::ConfigResource::Topic("t".into()),
                set: [("remote.storage.enable", Some("true")), ("highwater.protected", value)]
                    .map(|(name, value)| (name.to_string(), value.map(String::from)))
                    .into(),
            }],
            validate_only: false,
        };
        assert_eq!(set(Some("true")).feature(), Some(Feature::Protection));
        assert_eq!(set(None).feature(), None);
    }
}
