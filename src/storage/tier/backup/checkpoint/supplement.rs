//! The further facts of a checkpoint. They are stored as JSON, so fields may be added.

use super::offsets::TopicOffsets;
use super::schemas::SchemasObject;
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::{Change, Definition, Effect};
use highwater_config::{acl, coordinator, general, sasl, sign_on, tier, topic, transaction};
use highwater_ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::access::acl::Acl;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::Mirrors;
use highwater_metadata::sets::SavedSets;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The configs of a node's file that decide who has access or what is kept, and that only the file can set.
pub const FILE_ONLY_CONFIGS: [&Definition; 7] = [
    acl::ALLOW_EVERYONE.definition(),
    acl::AUTHORIZER.definition(),
    acl::SUPER_USERS.definition(),
    general::AUTO_CREATE_TOPICS.definition(),
    tier::CHECKPOINT_RETENTION_MS.definition(),
    coordinator::OFFSETS_RETENTION_MINUTES.definition(),
    transaction::ID_EXPIRATION_MS.definition(),
];

/// The configs that decide which user and groups a token has, and on which ports. The URL of the keys is left out,
/// because it may hold a password.
pub const LOGIN_CONFIGS: [&Definition; 7] = [
    sign_on::ADMIN_LOGINS.definition(),
    sign_on::GROUPS_CLAIM.definition(),
    sign_on::GROUPS_REQUIRED.definition(),
    sign_on::SCOPES.definition(),
    sasl::BEARER_AUDIENCE.definition(),
    sasl::BEARER_ISSUER.definition(),
    sasl::BEARER_USER_CLAIM.definition(),
];

/// The values that one node's file gives to [`FILE_ONLY_CONFIGS`], to [`LOGIN_CONFIGS`] and to the defaults of topics.
pub type SavedConfigs = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Supplement {
    pub owner: OwnerContact,
    /// `None` if a broker did not tell its configs.
    pub broker_configs: Option<BTreeMap<BrokerId, SavedConfigs>>,
    /// When the checkpoint's offsets were read. All records that tiered partitions had then are in the checkpoint.
    /// `None` if the offsets were taken over from a checkpoint without this promise.
    pub offsets_ms: Option<i64>,
    /// The offsets that had moved on when the checkpoint was written.
    pub newest_offsets: Vec<TopicOffsets>,
    /// The groups that had no offset for a partition at `offsets_ms`, and got its log start.
    pub new_groups: Vec<String>,
    /// A coordinator did not respond, so some offsets are older than `offsets_ms`, or missing.
    pub lacks_offsets: bool,
    /// In the checkpoint with which a restore claims the bucket: the number of the checkpoint that it repeats.
    pub restored_from: Option<u64>,
    /// `None` if the schema registry is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schemas: Option<SchemasObject>,
    /// An id above those of all schemas. In the checkpoint of a restore's claim: the first id of the restored cluster.
    /// `None` below the feature level of the registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_schema_id: Option<i32>,
    /// The ends just after `offsets_ms` of the logs that had records and did not upload. `None` if they are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub untiered_ends: Option<Vec<(TopicPartition, LogEnd)>>,
    /// `None` if the cluster never had a link, or if release 0.5 wrote the checkpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirrors: Option<Mirrors>,
    /// The forks whose offsets are known. There are none below feature level 6.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forks: Vec<(TopicPartition, LeaderEpoch, Offset)>,
    /// The groups whose missing offsets may have been lost. There are none below feature level 6.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub marked_groups: Vec<MarkedGroup>,
    /// The sets of `highwater apply`. There are none below feature level 6.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sets: SavedSets,
    /// The ACLs for roles, only while a checkpoint is decoded. They stand here in the bucket, because release 0.5 would
    /// take contents with them for damaged, and restore an older checkpoint.
    #[serde(skip_serializing)]
    pub role_acls: Vec<Acl>,
}

/// A group that begins at the oldest record where it has no progress.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MarkedGroup {
    pub name: String,
    pub is_share: bool,
    /// It has had a member or a commit since the loss.
    pub has_resumed: bool,
}

impl MarkedGroup {
    /// Lists the groups of the image that have not gone on before `since_ms`.
    pub(crate) fn all_of(image: &Image, since_ms: i64) -> Vec<MarkedGroup> {
        let marks = image.history.lost_progress.iter().filter(|(_, ms)| **ms == 0 || **ms >= since_ms);
        let group = |(name, resumed_ms): (&String, &i64)| MarkedGroup {
            name: name.clone(),
            is_share: image.share_group(name).is_some(),
            has_resumed: *resumed_ms != 0,
        };
        marks.map(group).collect()
    }
}

/// The end of a replica's log. A log has all committed records of a log with a lower end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// The leader epoch of the last record.
    pub last_epoch: LeaderEpoch,
    pub offset: Offset,
}

impl LogEnd {
    /// The end of a log whose leader did not respond.
    pub const UNKNOWN: LogEnd = LogEnd { last_epoch: LeaderEpoch(i32::MAX), offset: Offset(i64::MAX) };
}

/// The ways in which a restore can find out whether the checkpoint's owner still runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnerContact {
    /// The owner's `highwater.tier.url`. A checkpoint that is found elsewhere is a copy.
    pub url: String,
    /// The cluster ports of some nodes.
    pub addresses: Vec<String>,
    pub checkpoint_interval_ms: u64,
}

/// Returns the topic configs whose default comes from the node's file, each with the broker config that gives it.
pub fn inherited_configs() -> impl Iterator<Item = (&'static Definition, &'static str)> {
    let working = topic::definitions().iter().filter(|definition| definition.effect == Effect::Works);
    let inherited = working.filter_map(|definition| Some((definition, definition.broker_synonym?)));
    inherited.filter(|(definition, _)| definition.change != Change::ClusterWide)
}

pub fn saved_configs(file: &BrokerConfigs) -> SavedConfigs {
    let others = FILE_ONLY_CONFIGS.into_iter().chain(LOGIN_CONFIGS).map(|definition| definition.name);
    let names = inherited_configs().map(|(_, synonym)| synonym).chain(others);
    names.filter_map(|name| Some((name.to_string(), file.given.get(name)?.clone()))).collect()
}

/// The reverse of [`saved_configs`]. Leaves out the values that this release does not accept.
pub fn file_of(saved: &SavedConfigs) -> BrokerConfigs {
    BrokerConfigs::default().with_overrides(saved.iter().map(|(name, value)| (name.as_str(), value.as_str())))
}
