//! Checks changes of dynamic configs: which names may be set on which resource, and to which values.
//!
//! A client may set a resource's described configs again, and the usual checks then apply to the whole request. So it
//! is refused if an inherited value conflicts with another, such as a local retention above the retention. An unchanged
//! value stays inherited only if its config waits for a feature level.

use super::client_metrics::check_subscription;
use super::plan::{Item, PARTITIONS_PER_COMMAND_MAX, Packer, Plan};
use super::schedules;
use highwater_config::bounded::SessionKeys;
use highwater_config::broker::BrokerConfigs;
use highwater_config::coordinator::CONFIGURED_GROUPS_MAX;
use highwater_config::definition::Change;
use highwater_config::key::Key;
use highwater_config::sasl::MECHANISMS;
use highwater_config::tls::{PROTOCOLS, SUITES};
use highwater_config::{broker, dynamic, group, sign_on, topic};
use highwater_metadata::command::{Command, ConfigChange, ConfigResource, MetadataError};
use highwater_metadata::image::Image;
use highwater_metadata::intent::IntentError;
use highwater_metadata::needed_features;
use highwater_security::sasl::logins;
use highwater_security::tls::algorithms;
use highwater_telemetry::limits;
use highwater_tier::configs::{TierDefaults, check_configs};

/// Returns the cluster-wide configs of this node's file for which the cluster has no value yet.
pub(crate) fn missing_defaults(image: &Image, given: &BrokerConfigs) -> ConfigChange {
    let known = image.configs.of(&ConfigResource::BrokerDefault);
    let is_missing = |name: &str| dynamic::change_of(name) == Change::ClusterWide && !known.contains_key(name);
    let is_allowed = |name| needed_features::of_config(name).is_none_or(|feature| image.allows(feature));
    let missing = given.given.iter().filter(|(name, _)| is_missing(name) && is_allowed(name));
    let set = missing.map(|(name, value)| (name.clone(), Some(value.clone()))).collect();
    ConfigChange { resource: ConfigResource::BrokerDefault, set }
}

/// Plans config changes, with one result for each resource. `given` holds the controller's own configs, whose limits
/// apply.
pub(crate) fn plan(image: &Image, given: &BrokerConfigs, changes: Vec<ConfigChange>, validate_only: bool) -> Plan<()> {
    let mut packer = Packer::new(PARTITIONS_PER_COMMAND_MAX, PARTITIONS_PER_COMMAND_MAX);
    let mut new_subscriptions = 0;
    let items = changes
        .into_iter()
        .map(|change| {
            match check(image, given, change, &mut new_subscriptions)
                .and_then(|change| unless_protected(image, given, change))
            {
                Err(error) => Item::Decided(Err(error)),
                Ok(_) if validate_only => Item::Decided(Ok(())),
                Ok(change) => match packer.add(change, 1) {
                    Ok((command, position)) => Item::Proposed { command, position, outcome: () },
                    Err(_) => Item::Decided(Err(IntentError::InvalidRequest("the configs are too large".to_string()))),
                },
            }
        })
        .collect();
    Plan { commands: packer.into_commands(|changes| Command::SetConfigs { changes }), items }
}

/// Returns the change with its values in canonical form, or the reason why it is refused.
fn check(
    image: &Image,
    given: &BrokerConfigs,
    change: ConfigChange,
    new_subscriptions: &mut usize,
) -> Result<ConfigChange, IntentError> {
    match &change.resource {
        ConfigResource::ClientMetrics(_) => check_subscription(image, given, change, new_subscriptions),
        ConfigResource::Topic(name) => {
            let known = image.topic_by_name(name).ok_or(MetadataError::UnknownTopic)?;
            let change =
                normalise_each(change, |name, value| topic::normalise(name, value).map_err(|e| e.to_string()))?;
            image.check_protected_tiering(&change)?;
            check_lags(image, &change)?;
            check_tiering(image, given, &change)?;
            schedules::check_change(image, known, own_after(image, &change))?;
            Ok(change)
        }
        ConfigResource::Broker(id) => {
            if !image.brokers.contains_key(id) {
                return Err(MetadataError::UnknownBroker(*id).into());
            }
            let change =
                normalise_each(change, |name, value| match dynamic::change_of(name).is_only_for_all_brokers() {
                    true => Err(format!("'{name}' applies to the whole cluster; set it on the default of all brokers")),
                    false => broker_config(name, value),
                })?;
            check_listener_configs(image, given, &change).map_err(IntentError::InvalidConfig)?;
            Ok(change)
        }
        ConfigResource::BrokerDefault => {
            normalise_each(change, |name, value| match dynamic::change_of(name) == Change::PerBroker {
                true => Err(format!("'{name}' can be changed for one broker at a time; name the broker's id")),
                false => broker_config(name, value).and_then(|value| {
                    sign_on::validate_stored(name, &value).map(|()| value).map_err(|error| error.to_string())
                }),
            })
        }
        ConfigResource::Group(_) => {
            let is_group = |resource: &&ConfigResource| matches!(resource, ConfigResource::Group(_));
            let overrides = &image.configs.overrides;
            if !overrides.contains_key(&change.resource) {
                let count = overrides.keys().filter(is_group).count();
                let max = given.get(CONFIGURED_GROUPS_MAX);
                limits::CONFIGURED_GROUPS.note_usage(count, max);
                if count >= max {
                    let message =
                        format!("{max} groups have configs of their own already; delete those of another group first");
                    limits::CONFIGURED_GROUPS.note_refusal(&message);
                    return Err(IntentError::InvalidRequest(message));
                }
            }
            let given = &with_dynamic_bounds(image, given);
            let change =
                normalise_each(change, |name, value| group::normalise(name, value, given).map_err(|e| e.to_string()))?;
            group::SESSION_KEYS.into_iter().try_for_each(|keys| check_pair(image, given, &change, keys))?;
            Ok(change)
        }
    }
}

/// Refuses a shorter retention for a protected topic, which would purge it. `apply` cannot check this, because the
/// nodes' files take part.
fn unless_protected(image: &Image, given: &BrokerConfigs, change: ConfigChange) -> Result<ConfigChange, IntentError> {
    for (topic, _) in image.stricter_retentions(given, &change) {
        image.require_unprotected(&topic.name, "it cannot get a shorter retention or begin to compact")?;
    }
    image.check_protected_compaction(given, &change)?;
    Ok(change)
}

/// Adds the configs that were set for all brokers while they ran, such as the bounds of assignment intervals.
fn with_dynamic_bounds(image: &Image, given: &BrokerConfigs) -> BrokerConfigs {
    let stored = image.configs.of(&ConfigResource::BrokerDefault);
    let stored = stored.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    given.with_overrides(stored.filter(|(name, _)| dynamic::is_dynamic(name)))
}

/// Returns a function that looks up the resource's own values, as they are after the change.
fn own_after<'a>(image: &'a Image, change: &'a ConfigChange) -> impl Fn(&str) -> Option<&'a str> + Copy {
    let known = image.configs.own(&change.resource);
    move |name| change.set.get(name).map_or_else(|| known(name), Option::as_deref)
}

/// Checks the mechanisms, TLS versions and cipher suites that a change sets. The controller's own file stands in for
/// that of the broker.
fn check_listener_configs(image: &Image, given: &BrokerConfigs, change: &ConfigChange) -> Result<(), String> {
    let set = |key: Key<String>| change.set.get(key.name()).and_then(Option::as_deref);
    set(MECHANISMS).map(logins::parse_mechanisms).transpose().map_err(|error| error.to_string())?;
    if set(PROTOCOLS).or(set(SUITES)).is_none() {
        return Ok(());
    }
    let value = |key: Key<String>| key.stored(own_after(image, change)).unwrap_or_else(|| given.get(key));
    algorithms::allowed(value).map(drop).map_err(|error| error.to_string())
}

/// Checks that a topic's compaction lags fit each other, if the change sets one of them.
fn check_lags(image: &Image, change: &ConfigChange) -> Result<(), IntentError> {
    let lags = [topic::MIN_COMPACTION_LAG, topic::MAX_COMPACTION_LAG];
    if !lags.iter().any(|lag| change.set.get(lag.name()).is_some_and(Option::is_some)) {
        return Ok(());
    }
    topic::validate_lags(own_after(image, change)).map_err(|error| IntentError::InvalidConfig(error.to_string()))
}

/// Checks a topic's tiering, if the change concerns it or the retention.
fn check_tiering(image: &Image, given: &BrokerConfigs, change: &ConfigChange) -> Result<(), IntentError> {
    let is_concerned = change.set.keys().any(|name| name.starts_with("remote.") || name.contains("retention."));
    let (ConfigResource::Topic(topic), true) = (&change.resource, is_concerned) else { return Ok(()) };
    check_configs(image, TierDefaults::of(given), topic, own_after(image, change))
}

/// Checks that a group's session timeout and heartbeat interval fit each other, if the change sets or deletes one of
/// them.
fn check_pair(
    image: &Image,
    given: &BrokerConfigs,
    change: &ConfigChange,
    keys: SessionKeys,
) -> Result<(), IntentError> {
    if !keys.iter().any(|key| change.set.contains_key(key.name())) {
        return Ok(());
    }
    group::validate_pair(keys, own_after(image, change), given).map_err(|error| IntentError::InvalidConfig(error.0))
}

/// Normalises the values that are set. Deleting an override is always allowed, because an older version may have set
/// one whose name is unknown now.
fn normalise_each(
    mut change: ConfigChange,
    normalise: impl Fn(&str, &str) -> Result<String, String>,
) -> Result<ConfigChange, IntentError> {
    for (name, value) in &mut change.set {
        if let Some(value) = value {
            *value = normalise(name, value).map_err(IntentError::InvalidConfig)?;
        }
    }
    Ok(change)
}

/// Returns the value in canonical form, if the config can be changed while brokers run.
fn broker_config(name: &str, value: &str) -> Result<String, String> {
    let value = broker::normalise(name, value).map_err(|e| e.to_string())?;
    if !dynamic::is_dynamic(name) {
        return Err(dynamic::refusal(name));
    }
    match topic::definitions().iter().find(|definition| definition.broker_synonym == Some(name)) {
        Some(definition) => topic::normalise(definition.name, &value).map_err(|e| e.to_string()),
        None => Ok(value),
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{image_with, topic};
    use super::*;
    use highwater_ids::BrokerId;
    use std::collections::BTreeMap;

    fn change(resource: ConfigResource, name: &str, value: Option<&str>) -> ConfigChange {
        ConfigChange { resource, set: BTreeMap::from([(name.to_string(), value.map(str::to_string))]) }
    }

    #[test]
    fn the_nodes_file_seeds_what_the_cluster_has_no_value_for() {
        let mut image = Image::default();
        let given = BrokerConfigs::default().with_overrides([
            ("highwater.durability", "page-cache"),
            ("min.insync.replicas", "1"),
            ("num.partitions", "9"),
        ]);
        let names = |image: &Image| missing_defaults(image, &given).set.into_keys().collect::<Vec<_>>();
        assert_eq!(names(&image), ["highwater.durability", "min.insync.replicas"]);
        let known = [("min.insync.replicas".to_string(), "2".to_string())].into_iter().collect();
        image.configs.overrides.insert(ConfigResource::BrokerDefault, known);
        assert_eq!(names(&image), ["highwater.durability"], "what is set once stays");
    }

    #[test]
    fn unknown_resources_are_refused_and_deleting_is_always_allowed() {
        let mut image = image_with(&[1]);
        topic(&mut image, "t", 1, &[&[1]]);
        let plan = plan(
            &image,
            &BrokerConfigs::default(),
            vec![
                change(ConfigResource::Topic("t".into()), "left.by.another.version", None),
                change(ConfigResource::Topic("absent".into()), "retention.ms", None),
                change(ConfigResource::Broker(BrokerId(9)), "log.retention.ms", None),
                change(ConfigResource::Broker(BrokerId(1)), "node.id", Some("7")),
                change(ConfigResource::Group("g".into()), "x", Some("7")),
            ],
            false,
        );
        assert_eq!(plan.commands.len(), 1);
        assert!(matches!(plan.items[0], Item::Proposed { .. }));
        assert!(plan.items[1..].iter().all(|item| matches!(item, Item::Decided(Err(_)))));
    }

    #[test]
    fn values_are_committed_in_their_one_form() {
        let mut image = image_with(&[1]);
        topic(&mut image, "t", 1, &[&[1]]);
        let asked = vec![
            change(ConfigResource::Topic("t".into()), "cleanup.policy", Some("compact, delete")),
            change(ConfigResource::BrokerDefault, "unclean.leader.election.enable", Some(" TRUE")),
        ];
        let plan = plan(&image, &BrokerConfigs::default(), asked, false);
        let Command::SetConfigs { changes } = &plan.commands[0] else { panic!() };
        let values: Vec<_> = changes.iter().flat_map(|change| change.set.values().flatten()).collect();
        assert_eq!(values, ["compact,delete", "true"]);
    }

    #[test]
    fn a_record_is_not_compacted_before_it_may_be() {
        const MIN: &str = topic::MIN_COMPACTION_LAG.name();
        const MAX: &str = topic::MAX_COMPACTION_LAG.name();
        let mut image = image_with(&[1]);
        topic(&mut image, "t", 1, &[&[1]]);
        let resource = || ConfigResource::Topic("t".into());
        let is_taken = |image: &Image, set: &[(&str, Option<&str>)]| {
            let set = set.iter().map(|(name, value)| (name.to_string(), value.map(str::to_string))).collect();
            let plan = plan(image, &BrokerConfigs::default(), vec![ConfigChange { resource: resource(), set }], false);
            matches!(plan.items[0], Item::Proposed { .. })
        };
        assert!(!is_taken(&image, &[(MIN, Some("2000")), (MAX, Some("1000"))]));
        assert!(is_taken(&image, &[(MIN, Some("1000")), (MAX, Some("1000"))]));
        image.configs.overrides.insert(resource(), [(MAX.to_string(), "1000".to_string())].into_iter().collect());
        assert!(!is_taken(&image, &[(MIN, Some("2000"))]), "the topic has a maximum already");
        assert!(is_taken(&image, &[(MIN, Some("2000")), (MAX, None)]));
    }

    #[test]
    fn a_groups_heartbeats_come_more_often_than_its_sessions_end() {
        const SESSION: &str = "consumer.session.timeout.ms";
        const INTERVAL: &str = "consumer.heartbeat.interval.ms";
        let given = BrokerConfigs::default().with_overrides([("group.consumer.session.timeout.ms", "12000")]);
        let group = || ConfigResource::Group("g".into());
        let mut image = Image::default();
        let is_taken = |image: &Image, set: &[(&str, Option<&str>)]| {
            let set = set.iter().map(|(name, value)| (name.to_string(), value.map(str::to_string))).collect();
            let plan = plan(image, &given, vec![ConfigChange { resource: group(), set }], false);
            matches!(plan.items[0], Item::Proposed { .. })
        };
        assert!(!is_taken(&image, &[(INTERVAL, Some("12000"))]), "the brokers' session");
        assert!(is_taken(&image, &[(INTERVAL, Some("14000")), (SESSION, Some("20000"))]), "both at once");
        let own = [(INTERVAL.to_string(), "14000".to_string()), (SESSION.to_string(), "20000".to_string())];
        image.configs.overrides.insert(group(), own.into_iter().collect());
        assert!(is_taken(&image, &[(INTERVAL, Some("15000"))]), "its own session");
        assert!(!is_taken(&image, &[(SESSION, Some("14000"))]), "its own interval");
        assert!(!is_taken(&image, &[(SESSION, None)]), "the brokers' session is shorter");
        assert!(is_taken(&image, &[(SESSION, None), (INTERVAL, None)]));
    }
}
