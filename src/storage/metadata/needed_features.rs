//! Names the feature that each command, intent and config needs. The matches list every variant, so a new one has to
//! choose its level.

use super::access::acl::ResourceType;
use super::access::change::AccessChange;
use super::bucket_change::BucketChange;
use super::command::{Command, ConfigChange, ConfigResource};
use super::group_change::{GroupChange, GroupHeader};
use super::image::bucket::READ_ONLY_BUCKET;
use super::intent::Intent;
use super::levels::Feature;
use super::mirror_change::{LeaderReport, MirrorChange};
use super::schemas::upload;
use highwater_config::broker::BrokerConfigs;
use highwater_config::{
    assignment_interval, definition, dynamic, limits, schedule, schemas, share, storage, topic, topic_tiering,
};
use highwater_proto::metadata::change::Kind;
use highwater_proto::metadata::{Change, SchemasChange};
use prost::Message;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The default of `group.share.max.record.lock.duration.ms` before release 0.5.
const OLD_LOCK_MS_MAX: i64 = 60_000;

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
            | Command::ReportDamage { .. } => None,
            Command::CreateTopics { topics } => newest(topics.iter().map(|topic| of_configs(&topic.configs))),
            Command::SetConfigs { changes } => newest(changes.iter().map(of_config_change)),
            Command::ChangeGroups { changes } => newest(changes.iter().map(of_group_change)),
            Command::ReportLoss { .. } => Some(Feature::LossReports),
            Command::ChangeAccess { changes } => of_access_changes(changes),
            Command::ChangeMirrors { changes } => of_mirror_changes(changes),
            Command::CreateMirrorTopics { topics, .. } => {
                newest(topics.iter().map(|(topic, _)| of_configs(&topic.configs)).chain([Some(Feature::Links)]))
            }
            Command::GrowMirrorTopics { .. } => Some(Feature::Links),
            Command::CommitTier { .. } => Some(Feature::Tiering),
            Command::ChangeBucket(change) => of_bucket_change(change),
            Command::Change(encoded) => match Change::decode(&encoded[..]).ok().and_then(|change| change.kind) {
                Some(Kind::Notes(_) | Kind::EndWaitForVoter(_)) | None => Some(Feature::Sections),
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
            | Intent::Barrier
            | Intent::Upgrade(_) => None,
            Intent::CreateTopics { topics, .. } => newest(topics.iter().map(|topic| of_configs(&topic.configs))),
            Intent::SetConfigs { changes, .. } => newest(changes.iter().map(of_config_change)),
            Intent::ChangeGroups(changes) => newest(changes.iter().map(of_group_change)),
            Intent::ReportLoss { .. } => Some(Feature::LossReports),
            Intent::ChangeAccess(changes) => of_access_changes(changes),
            Intent::Balance(request) => request.moves_replicas().then_some(Feature::Balancer),
            Intent::ChangeMirrors(changes) => of_mirror_changes(changes),
            Intent::CreateMirrorTopics { topics, .. } => {
                newest(topics.iter().map(|(topic, _)| of_configs(&topic.configs)).chain([Some(Feature::Links)]))
            }
            Intent::GrowMirrorTopics { .. } => Some(Feature::Links),
            Intent::CommitTier { .. } => Some(Feature::Tiering),
            Intent::ReportDisks(_) => Some(Feature::TierNotes),
            Intent::ChangeBucket(change) => of_bucket_change(change),
            Intent::EnableGroups(groups) => Some(groups.feature()),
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

/// Returns the feature that the stored value of a config uses.
pub fn of_config(name: &str, value: &str) -> Option<Feature> {
    let is_on = value.trim().eq_ignore_ascii_case("true");
    let names_a_host = |entry: &str| {
        let host = entry.rsplit_once(':').map(|(host, _)| host.trim().trim_matches(['[', ']']));
        host.is_some_and(|host| host.parse::<IpAddr>().is_err())
    };
    match name {
        _ if name == topic_tiering::ENABLE.name() && is_on => Some(Feature::Tiering),
        _ if name == topic::PROTECTED.name() => Some(Feature::Protection),
        _ if name == topic_tiering::DOWNLOAD.name() => Some(Feature::TierDownload),
        _ if name == assignment_interval::CONSUMER.name() => Some(Feature::ConsumerAssignmentInterval),
        _ if name == storage::SLOW_FOLLOWER_ENABLE.name() || name == storage::SLOW_FOLLOWER_DELAY_MIN.name() => {
            Some(Feature::SlowFollowerConfigs)
        }
        _ if name == limits::PER_IP_OVERRIDES.name() && value.split(',').any(names_a_host) => {
            Some(Feature::HostOverrides)
        }
        _ if dynamic::change_of(name) == definition::Change::ByAdministrator => Some(Feature::SignOn),
        _ if schemas::is_topic_config(name) || name == schemas::BYTES_MAX.name() => Some(Feature::Schemas),
        _ if schedule::is_topic_config(name) || share::is_job_config(name) => Some(Feature::Jobs),
        _ => None,
    }
}

/// Returns the feature of a value that an older release would cut to its own default bound. A bound that the node's
/// `file` sets holds in every release.
pub(crate) fn of_wider_bound(name: &str, value: &str, file: &BrokerConfigs) -> Option<Feature> {
    let is_long_lock = name == share::LOCK_DURATION.name() && value.parse().is_ok_and(|ms: i64| ms > OLD_LOCK_MS_MAX);
    (is_long_lock && file.explicit(share::MAX_LOCK_DURATION).is_none()).then_some(Feature::Jobs)
}

fn of_schemas_change(change: &SchemasChange) -> Option<Feature> {
    Some(if change.edits.iter().any(upload::is_large) { Feature::LargeSchemas } else { Feature::Schemas })
}

fn of_access_changes(changes: &[AccessChange]) -> Option<Feature> {
    let of_change = |change: &AccessChange| match change {
        AccessChange::AddAcl(acl) | AccessChange::RemoveAcl(acl) => match acl.pattern.resource_type {
            ResourceType::Subject => Some(Feature::Schemas),
            ResourceType::Role => Some(Feature::SignOn),
            _ => None,
        },
        AccessChange::SignOut { .. } => Some(Feature::SignOn),
        _ => None,
    };
    newest(changes.iter().map(of_change)).or(Some(Feature::Access))
}

fn of_mirror_changes(changes: &[MirrorChange]) -> Option<Feature> {
    let follows_source = |change: &MirrorChange| match change {
        MirrorChange::Report { report, .. } => matches!(report, LeaderReport::PassedFork(_)),
        _ => matches!(change, MirrorChange::Rejoin { .. } | MirrorChange::NoteSourceId { .. }),
    };
    if changes.iter().any(follows_source) {
        return Some(Feature::MirrorRejoin);
    }
    let copies_schemas = |change: &MirrorChange| match change {
        MirrorChange::CreateLink { settings, .. } | MirrorChange::AlterLink { settings, .. } => {
            settings.schemas().is_some()
        }
        _ => false,
    };
    Some(if changes.iter().any(copies_schemas) { Feature::Schemas } else { Feature::Links })
}

pub fn of_configs(configs: &BTreeMap<String, String>) -> Option<Feature> {
    newest(configs.iter().map(|(name, value)| of_config(name, value)))
}

pub fn of_config_change(change: &ConfigChange) -> Option<Feature> {
    match change.resource {
        ConfigResource::ClientMetrics(_) => Some(Feature::ClientMetrics),
        _ => newest(change.set.iter().map(|(name, value)| of_config(name, value.as_ref()?))),
    }
}

fn of_group_change(change: &GroupChange) -> Option<Feature> {
    if change.write.as_ref()?.put.iter().any(|(_, member)| member.has_new_fields()) {
        return Some(Feature::MemberFields);
    }
    match change.write.as_ref()?.header {
        GroupHeader::Classic { .. } | GroupHeader::Consumer { .. } => None,
        GroupHeader::Share { .. } => Some(Feature::ShareGroups),
        GroupHeader::Streams { .. } => Some(Feature::StreamsGroups),
    }
}

fn of_bucket_change(change: &BucketChange) -> Option<Feature> {
    match change {
        BucketChange::BeginRestore { bucket_id: READ_ONLY_BUCKET, .. } => Some(Feature::ReadOnlyRestore),
        BucketChange::RestorePartitions(restored) => newest([Some(Feature::Tiering), of_configs(&restored.configs)]),
        BucketChange::RestoreTopic(restored) => newest([Some(Feature::TopicRestore), of_configs(&restored.configs)]),
        BucketChange::Claim { .. }
        | BucketChange::Yield { .. }
        | BucketChange::TakeOver { .. }
        | BucketChange::BeginRestore { .. }
        | BucketChange::FinishRestore { .. } => Some(Feature::Tiering),
    }
}

fn newest(features: impl IntoIterator<Item = Option<Feature>>) -> Option<Feature> {
    features.into_iter().flatten().max_by_key(|feature| feature.level())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_config_needs_a_level_only_for_values_that_older_releases_get_wrong() {
        let overrides = |value| of_config("max.connections.per.ip.overrides", value);
        assert_eq!(overrides("10.0.0.1:5, [::1]:0,::2:7"), None);
        assert_eq!(overrides(""), None);
        assert_eq!(overrides("10.0.0.1:5,batch.example:0"), Some(Feature::HostOverrides));
        assert_eq!(of_config("remote.storage.enable", " TRUE"), Some(Feature::Tiering));
        assert_eq!(of_config("remote.storage.enable", "false"), None);
    }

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
                resource: ConfigResource::Topic("t".into()),
                set: [("remote.storage.enable", Some("true")), ("highwater.tier.download", value)]
                    .map(|(name, value)| (name.to_string(), value.map(String::from)))
                    .into(),
            }],
            validate_only: false,
        };
        assert_eq!(set(Some("true")).feature(), Some(Feature::TierDownload));
        assert_eq!(set(None).feature(), Some(Feature::Tiering));
    }
}
