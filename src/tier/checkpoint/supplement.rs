//! The facts that release 0.4 does not write. They are stored as JSON in a frame that its decoder skips, so fields may
//! be added.

use super::contents::TopicOffsets;
use highwater_config::broker::{self, BrokerConfigs, CLUSTER_WIDE};
use highwater_config::definition::{Definition, Effect};
use highwater_config::{acl, topic};
use highwater_ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The configs of a node's file that decide who has access or what is kept, and that only the file can set.
pub const FILE_ONLY_CONFIGS: [&str; 7] = [
    acl::ALLOW_EVERYONE,
    acl::AUTHORIZER,
    acl::SUPER_USERS,
    "auto.create.topics.enable",
    "highwater.tier.checkpoint.retention.ms",
    "offsets.retention.minutes",
    "transactional.id.expiration.ms",
];

/// The values that one node's file gives to [`FILE_ONLY_CONFIGS`] and to the defaults of topics.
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
    inherited.filter(|(_, synonym)| !CLUSTER_WIDE.contains(synonym))
}

pub fn saved_configs(file: &BrokerConfigs) -> SavedConfigs {
    let names = inherited_configs().map(|(_, synonym)| synonym).chain(FILE_ONLY_CONFIGS);
    names.filter_map(|name| Some((name.to_string(), file.given.get(name)?.clone()))).collect()
}

/// The reverse of [`saved_configs`]. Leaves out the values that this release does not accept.
pub fn file_of(saved: &SavedConfigs) -> BrokerConfigs {
    let valid = saved.iter().filter_map(|(name, value)| Some((name.clone(), broker::normalise(name, value).ok()?)));
    BrokerConfigs { given: valid.collect() }
}
