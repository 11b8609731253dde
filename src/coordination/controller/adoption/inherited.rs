//! Keeps the configs in force of restored topics. A topic inherits most of them from the nodes' files, and the new
//! cluster has other files. Where that would change a value, the topic gets the old one as a config of its own.

use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::{self, Definition};
use highwater_config::{schedule, topic};
use highwater_ids::BrokerId;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::config_layers::{ConfigLayer, ConfigLayers};
use highwater_metadata::image::configs::Configs;
use highwater_tier::backup::checkpoint::contents::ConfigsByResource;
use highwater_tier::backup::checkpoint::supplement::{self, FILE_ONLY_CONFIGS, SavedConfigs};
use highwater_tier::partition::retention::Retention;
use std::collections::BTreeMap;

pub const RETENTION_MS: &str = topic::RETENTION_MS.name();
pub const RETENTION_BYTES: &str = topic::RETENTION_BYTES.name();
const CLEANUP_POLICY: &str = topic::CLEANUP_POLICY.name();
/// The configs for which a higher number keeps more records. A negative one is no limit.
const LIMITS: [&str; 5] = [
    RETENTION_MS,
    RETENTION_BYTES,
    topic::DELETE_RETENTION_MS.name(),
    topic::MIN_COMPACTION_LAG.name(),
    topic::MAX_COMPACTION_LAG.name(),
];

pub type TopicConfigs = BTreeMap<String, String>;

/// The configs of all brokers of one cluster.
pub struct ClusterConfigs {
    stored: Configs,
    files: BTreeMap<BrokerId, BrokerConfigs>,
}

impl ClusterConfigs {
    /// `restored` replaces values of `stored`.
    pub(super) fn new(
        mut stored: Configs,
        restored: &ConfigsByResource,
        files: &BTreeMap<BrokerId, SavedConfigs>,
    ) -> ClusterConfigs {
        for (resource, values) in restored {
            let mut all = stored.of(resource);
            all.extend(values.clone());
            stored.overrides.insert(resource.clone(), all);
        }
        let mut files: BTreeMap<_, _> = files.iter().map(|(id, saved)| (*id, supplement::file_of(saved))).collect();
        if files.is_empty() {
            // Without the list of brokers, there are those with configs of their own, and perhaps others.
            let configured = restored.keys().filter_map(|resource| match resource {
                ConfigResource::Broker(id) => Some(*id),
                _ => None,
            });
            files.extend(configured.chain([BrokerId(i32::MIN)]).map(|id| (id, BrokerConfigs::default())));
        }
        ClusterConfigs { stored, files }
    }

    /// Returns the value that a topic inherits on each broker, and whether somebody has set it.
    fn inherited(&self, definition: &'static Definition) -> Vec<(String, bool)> {
        let values = self.files.iter().filter_map(|(id, file)| {
            let value = ConfigLayers::new(&self.stored, file, *id).of_resource(definition, None).next()?;
            Some((value.value.into_owned(), value.layer != ConfigLayer::BuiltIn))
        });
        values.collect()
    }

    /// Returns the shortest retention that a topic with these configs has on any broker.
    pub fn retention(&self, own: &TopicConfigs) -> Retention {
        let values = |definition: &'static Definition| match own.get(definition.name) {
            Some(value) => vec![value.clone()],
            None => self.inherited(definition).into_iter().map(|(value, _)| value).collect(),
        };
        let policies = values(topic::CLEANUP_POLICY.definition());
        let deletes = policies.iter().any(|policy| definition::items(policy).any(|one| one == "delete"))
            && schedule::target_in(|name| own.get(name)).is_none();
        let [ms, bytes] = [topic::RETENTION_MS, topic::RETENTION_BYTES].map(|key| {
            let lowest = values(key.definition()).iter().map(|value| amount(value)).min().filter(|_| deletes);
            lowest.and_then(|lowest| i64::try_from(lowest).ok()).unwrap_or(-1)
        });
        Retention { ms, bytes }
    }
}

/// Returns the configs that a topic must set, to behave in `new` as it did in `old`. The operator's own values in `new`
/// count, unless they keep fewer records.
pub(super) fn pinned(old: &ClusterConfigs, new: &ClusterConfigs) -> TopicConfigs {
    let pins = supplement::inherited_configs().filter_map(|(definition, _)| {
        let (name, present) = (definition.name, new.inherited(definition));
        let before = keeping_most(name, old.inherited(definition).into_iter().map(|(value, _)| value))?;
        let is_changed = |(value, is_set): &(String, bool)| match name {
            _ if *value == before => false,
            CLEANUP_POLICY => true,
            _ if LIMITS.contains(&name) => !is_set || amount(value) < amount(&before),
            _ => !is_set,
        };
        present.iter().any(is_changed).then(|| (name.to_string(), before))
    });
    pins.collect()
}

/// Returns the configs that keep all records, where `old` lacks the nodes' files and so does not tell what a topic
/// inherited. With `trusts_new`, the operator's own values in `new` count.
pub(super) fn pinned_without_files(old: &ClusterConfigs, new: &ClusterConfigs, trusts_new: bool) -> TopicConfigs {
    let mut pins = pinned(old, new);
    for (definition, _) in supplement::inherited_configs() {
        let (name, before, present) = (definition.name, old.inherited(definition), new.inherited(definition));
        if before.iter().all(|(_, is_set)| *is_set) {
            continue;
        }
        pins.remove(name);
        let keeps_all = match name {
            RETENTION_MS | RETENTION_BYTES => "-1",
            CLEANUP_POLICY => "delete",
            _ => continue,
        };
        if present.iter().any(|(value, is_set)| value != keeps_all && !(trusts_new && *is_set)) {
            pins.insert(name.to_string(), keeps_all.to_string());
        }
    }
    pins
}

/// Returns the configs that only files can set and that differ in `new`, as `name=old value`.
pub(super) fn changed_file_configs(old: &ClusterConfigs, new: &ClusterConfigs) -> Vec<String> {
    let changed = FILE_ONLY_CONFIGS.iter().filter_map(|definition| {
        let before: Vec<&str> = old.files.values().map(|file| file.text_of(definition)).collect();
        let first = before.first()?;
        new.files
            .values()
            .any(|file| !before.contains(&file.text_of(definition)))
            .then(|| format!("{}={first}", definition.name))
    });
    changed.collect()
}

/// Tells whether every broker checks ACLs.
pub(super) fn checks_acls(cluster: &ClusterConfigs) -> bool {
    cluster.files.values().all(BrokerConfigs::has_acls)
}

/// Returns one value for brokers that may disagree. Any of them could have led the partition.
fn keeping_most(name: &str, values: impl Iterator<Item = String>) -> Option<String> {
    values.reduce(|kept, other| match name {
        CLEANUP_POLICY => {
            let shared = definition::items(&kept).filter(|policy| definition::items(&other).any(|one| one == *policy));
            shared.collect::<Vec<_>>().join(",")
        }
        _ if LIMITS.contains(&name) && amount(&other) > amount(&kept) => other,
        _ => kept,
    })
}

fn amount(limit: &str) -> u64 {
    limit.trim().parse().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> BTreeMap<String, String> {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.into(), value.into())).collect()
    }

    fn cluster(files: &[&str]) -> ClusterConfigs {
        let files = (1..).zip(files).map(|(id, file)| (BrokerId(id), pairs(file))).collect();
        ClusterConfigs::new(Configs::default(), &ConfigsByResource::new(), &files)
    }

    #[test]
    fn old_values_stay_unless_the_operator_keeps_more() {
        let pins = |old: &[&str], new: &str| pinned(&cluster(old), &cluster(&[new]));
        assert_eq!(pins(&["log.retention.ms=-1"], ""), pairs("retention.ms=-1"));
        assert_eq!(pins(&["log.retention.ms=5"], ""), pairs("retention.ms=5"));
        assert_eq!(pins(&["log.retention.ms=5"], "log.retention.ms=-1"), pairs(""));
        assert_eq!(pins(&[""], "log.retention.bytes=5"), pairs("retention.bytes=-1"));
        assert_eq!(pins(&["log.retention.ms=5", "log.retention.ms=9"], "log.retention.ms=5"), pairs("retention.ms=9"));
        assert_eq!(pins(&["log.cleanup.policy=compact"], "log.cleanup.policy=delete"), pairs("cleanup.policy=compact"));
        assert_eq!(pins(&["message.max.bytes=5"], ""), pairs("max.message.bytes=5"));
        assert_eq!(pins(&["message.max.bytes=5"], "message.max.bytes=4"), pairs(""));
    }

    #[test]
    fn unknown_values_keep_everything() {
        let pins = |new: &str, trusts_new| pinned_without_files(&cluster(&[]), &cluster(&[new]), trusts_new);
        assert_eq!(pins("", true), pairs("retention.ms=-1"));
        assert_eq!(pins("log.retention.ms=5", true), pairs(""));
        assert_eq!(
            pins("log.retention.ms=5 log.retention.bytes=5", false),
            pairs("retention.ms=-1 retention.bytes=-1")
        );
    }

    #[test]
    fn file_only_configs_are_defined() {
        let changed = changed_file_configs(&cluster(&["offsets.retention.minutes=5"]), &cluster(&[""]));
        assert_eq!(changed, ["offsets.retention.minutes=5"]);
    }
}
