//! The facts in a checkpoint. These structs are a stored format: a change of their fields needs a new version.
//!
//! Brokers, replicas and group members are left out, because a restored cluster has its own.

use super::offsets::GroupOffsets;
use highwater_config::broker::may_be_secret;
use highwater_ids::*;
use highwater_metadata::access::acl::Acl;
use highwater_metadata::access::credential::{DelegationToken, ScramCredential, ScramMechanism};
use highwater_metadata::access::quota::QuotaEntity;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::old_formats::NOTES_AS_CONFIGS;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::image::topics::Topic;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub type ConfigsByResource = BTreeMap<ConfigResource, BTreeMap<String, String>>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Contents {
    /// The cluster that these facts describe.
    pub cluster: ClusterId,
    /// All topics but the internal ones.
    pub topics: Vec<SavedTopic>,
    /// The configs of brokers and groups, without secrets.
    pub configs: ConfigsByResource,
    pub acls: Vec<Acl>,
    pub quotas: Vec<(QuotaEntity, BTreeMap<String, f64>)>,
    /// The names of the mirror links.
    pub links: Vec<String>,
    pub user_count: usize,
    pub offsets: GroupOffsets,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedTopic {
    pub id: TopicId,
    pub name: String,
    pub configs: BTreeMap<String, String>,
    /// A link was writing the topic.
    pub is_mirror: bool,
    pub partitions: Vec<SavedPartition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedPartition {
    pub replica_count: usize,
    pub leader_epoch: LeaderEpoch,
    pub tiered: Option<TieredPartition>,
}

/// The facts that enter the bucket only encrypted.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Secrets {
    pub users: Vec<(String, BTreeMap<ScramMechanism, ScramCredential>)>,
    pub tokens: Vec<DelegationToken>,
    pub configs: ConfigsByResource,
}

impl Contents {
    pub fn of(image: &Image, offsets: GroupOffsets) -> Contents {
        let access = &image.access;
        let acls = access.acls.iter().flat_map(|(pattern, entries)| {
            entries.iter().map(|entry| Acl { pattern: pattern.clone(), entry: entry.clone() })
        });
        let topics = image.topics.values().filter(|topic| !is_internal(&topic.name));
        Contents {
            cluster: image.cluster_id,
            topics: topics.map(|topic| SavedTopic::of(image, topic)).collect(),
            configs: configs_of(image, false),
            acls: acls.collect(),
            quotas: access.quotas.clone().into_iter().collect(),
            links: image.mirrors.links.keys().cloned().collect(),
            user_count: access.users.len(),
            offsets,
        }
    }

    pub fn tiered_partitions(&self) -> impl Iterator<Item = (TopicPartition, TieredPartition)> + '_ {
        self.topics.iter().flat_map(|topic| {
            let numbered = (0..).zip(&topic.partitions);
            numbered.filter_map(|(number, partition)| Some((TopicPartition::new(topic.id, number), partition.tiered?)))
        })
    }
}

impl SavedTopic {
    fn of(image: &Image, topic: &Topic) -> SavedTopic {
        let partitions = (0..).zip(&topic.partitions).map(|(number, partition)| SavedPartition {
            replica_count: partition.replicas.len().saturating_sub(partition.removing().len()),
            leader_epoch: partition.leader_epoch,
            tiered: image.tiers.partitions.get(&TopicPartition::new(topic.id, number)).copied(),
        });
        SavedTopic {
            id: topic.id,
            name: topic.name.clone(),
            configs: image.configs.of_topic(&topic.name).into_iter().collect(),
            is_mirror: image.mirrors.is_read_only(topic.id),
            partitions: partitions.collect(),
        }
    }

    /// Whether neither a recovery nor a restore creates the topic, because a link must copy all of it again.
    pub fn is_left_to_link(&self) -> bool {
        self.is_mirror && !self.has_tiered_records()
    }

    pub fn has_tiered_records(&self) -> bool {
        self.partitions.iter().any(|partition| partition.tiered.is_some_and(|tiered| tiered.stored.is_some()))
    }
}

impl Secrets {
    pub fn of(image: &Image) -> Secrets {
        Secrets {
            users: image.access.users.clone().into_iter().collect(),
            tokens: image.access.tokens.values().cloned().collect(),
            configs: configs_of(image, true),
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Secrets::default()
    }
}

/// Returns either the secret configs of brokers, or all other configs of brokers, groups and client metrics.
fn configs_of(image: &Image, wants_secrets: bool) -> ConfigsByResource {
    let mut found = ConfigsByResource::new();
    for (resource, values) in &image.configs.overrides {
        if matches!(resource, ConfigResource::Topic(_)) || *resource == NOTES_AS_CONFIGS {
            continue;
        }
        let is_secret = |name: &str| {
            !matches!(resource, ConfigResource::Group(_) | ConfigResource::ClientMetrics(_)) && may_be_secret(name)
        };
        for (name, value) in values.iter().filter(|(name, _)| is_secret(name) == wants_secrets) {
            found.entry(resource.clone()).or_default().insert(name.clone(), value.clone());
        }
    }
    found
}
