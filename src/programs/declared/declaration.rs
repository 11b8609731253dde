//! The objects that files declare, whatever their format, and the checks that need no cluster.

use crate::error::{Mistake, Place};
use highwater_cli::quota;
use highwater_config::definition::{self, Change, Kind};
use highwater_config::{broker, dynamic, group, sign_on, topic};
use highwater_metadata::access::acl::Acl;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::topic_names::check_name;
use highwater_proto::admin::{QuotaEntity, SchemaVersion};
use highwater_registry::names::{context_label, is_context};
use highwater_security::sasl::keys::check_user_name;
use highwater_text::quoting::quote;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The files of older Kafka clusters often have these topic configs.
const REMOVED_CONFIGS: [&str; 3] =
    ["message.downconversion.enable", "message.format.version", "message.timestamp.difference.max.ms"];

/// Has no `Debug`, because it holds passwords.
#[derive(Default)]
pub struct Declaration {
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The configs, quotas and settings of schemas, in canonical form. Each topic has an entry.
    pub(crate) settings: BTreeMap<Owner, Settings>,
    pub(crate) acls: BTreeMap<Acl, Place>,
    pub(crate) users: BTreeMap<String, User>,
    /// Each version follows those that it needs.
    pub(crate) versions: Vec<(Place, SchemaVersion)>,
    /// Topics that the files leave to others. A set forgets them, and does not prune them.
    pub(crate) unmanaged_topics: BTreeSet<String>,
    /// The parts of the files that have no effect, each with its places.
    pub(crate) unused: BTreeMap<String, Vec<Place>>,
    /// The paths that have no document, or a hollow one. A failed template leaves such input.
    pub(crate) empty_paths: Vec<String>,
}

pub(crate) struct Topic {
    pub place: Place,
    /// `None` leaves the number to the cluster, and so does the next field.
    pub partitions: Option<i32>,
    pub replication_factor: Option<i32>,
}

pub(crate) struct User {
    pub place: Place,
    /// `None` leaves the password as it is.
    pub password: Option<String>,
}

pub(crate) struct Settings {
    pub place: Place,
    pub values: BTreeMap<String, (Place, String)>,
}

/// An object with named values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Owner {
    Cluster,
    Topic(String),
    Group(String),
    /// A user, a client id and an IP address. An empty name is the default.
    Quota([Option<String>; 3]),
    /// A subject or a context. Its values are JSON.
    Scope(String),
}

impl Declaration {
    pub(crate) fn add_topic(&mut self, name: &str, topic: Topic) -> Result<(), Mistake> {
        check_name(name).map_err(|error| topic.place.mistake(error))?;
        if is_internal(name) {
            return Err(topic.place.mistake(format!("topic {name} is internal, and the cluster manages it")));
        }
        self.add_owner(&Owner::Topic(name.into()), &topic.place)?;
        self.topics.insert(name.into(), topic);
        Ok(())
    }

    /// Several files may add to the cluster's configs. Every other owner has one place.
    pub(crate) fn add_owner(&mut self, owner: &Owner, place: &Place) -> Result<(), Mistake> {
        match self.settings.get(owner) {
            Some(_) if *owner == Owner::Cluster => {}
            Some(first) => return Err(twice(owner, &first.place, place)),
            None => {
                drop(self.settings.insert(owner.clone(), Settings { place: place.clone(), values: BTreeMap::new() }))
            }
        }
        Ok(())
    }

    /// Checks a value of an owner that was added before.
    pub(crate) fn add_value(&mut self, owner: &Owner, name: &str, value: &str, place: &Place) -> Result<(), Mistake> {
        let value = owner.normalise(name, value).map_err(|reason| place.mistake(reason))?;
        let values = &mut self.settings.get_mut(owner).expect("the owner was added").values;
        match values.insert(name.into(), (place.clone(), value)) {
            Some((first, _)) => Err(twice(format!("{name} of {owner}"), &first, place)),
            None => Ok(()),
        }
    }

    pub(crate) fn add_user(&mut self, name: &str, user: User) -> Result<(), Mistake> {
        let place = user.place.clone();
        check_user_name(name).map_err(|error| place.mistake(error))?;
        let first = self.users.insert(name.into(), user);
        first.map_or(Ok(()), |first| Err(twice(format!("user {}", quote(name)), &first.place, &place)))
    }

    pub(crate) fn note_unused(&mut self, part: String, place: &Place) {
        self.unused.entry(part).or_default().push(place.clone());
    }

    /// Checks the rules that concern several values or topics.
    pub(crate) fn mistakes_of_topics(&self) -> Vec<Mistake> {
        let (mut mistakes, mut by_metric_name) = (Vec::new(), BTreeMap::new());
        for (name, Topic { place, .. }) in &self.topics {
            let values = &self.settings[&Owner::Topic(name.clone())].values;
            let lags = topic::validate_lags(|config| values.get(config).map(|(_, value)| value.as_str()));
            mistakes.extend(lags.err().map(|error| place.mistake(error)));
            mistakes.extend(by_metric_name.insert(name.replace('.', "_"), (name, place)).map(|(other, first)| {
                place.mistake(format!("topic {name} differs from topic {other} at {first} only in '.' and '_'"))
            }));
        }
        mistakes
    }
}

fn twice(object: impl fmt::Display, first: &Place, second: &Place) -> Mistake {
    second.mistake(format!("{object} is declared twice; the other place is {first}"))
}

impl Owner {
    pub(crate) fn of_quota(QuotaEntity { user, client_id, ip }: QuotaEntity) -> Owner {
        Owner::Quota([user, client_id, ip])
    }

    /// Returns a value in the form in which the cluster stores it.
    pub(crate) fn normalise(&self, name: &str, value: &str) -> Result<String, String> {
        let normal = match self {
            Owner::Topic(_) if REMOVED_CONFIGS.contains(&name) => {
                return Err(format!("Kafka 4 has removed {name}, and Highwater lacks it too; delete this config"));
            }
            Owner::Topic(_) => topic::normalise(name, value),
            // The bounds of a group's values are configs of the brokers, so only the cluster can check them.
            Owner::Group(_) => definition::find(group::definitions(), name).and_then(|known| known.normalise(value)),
            Owner::Cluster => return normalise_default(name, value),
            Owner::Quota(_) | Owner::Scope(_) => Ok(value.into()),
        };
        normal.map_err(|error| error.0)
    }
}

fn normalise_default(name: &str, value: &str) -> Result<String, String> {
    let known = definition::find(broker::definitions(), name).map_err(|error| error.0)?;
    if !known.change.is_dynamic() || known.kind == Kind::Secret {
        return Err(dynamic::refusal(name));
    }
    if known.change == Change::PerBroker {
        return Err(format!("{name} can be changed only for one broker at a time, with `highwater broker config set`"));
    }
    let value = known.normalise(value).map_err(|error| error.0)?;
    sign_on::validate_stored(name, &value).map_err(|error| error.0)?;
    let of_topics = topic::definitions().iter().find(|config| config.broker_synonym == Some(name));
    of_topics.map_or(Ok(value.clone()), |config| config.normalise(&value).map_err(|error| error.0))
}

pub(crate) fn quota_entity([user, client_id, ip]: &[Option<String>; 3]) -> QuotaEntity {
    QuotaEntity { user: user.clone(), client_id: client_id.clone(), ip: ip.clone() }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Owner::Cluster => f.write_str("the cluster"),
            Owner::Topic(name) => write!(f, "topic {name}"),
            Owner::Group(name) => write!(f, "group {}", quote(name)),
            Owner::Quota(entity) => write!(f, "the quota of {}", quota::words(&quota_entity(entity))),
            Owner::Scope(scope) if is_context(scope) => write!(f, "context {}", quote(context_label(scope))),
            Owner::Scope(subject) => write!(f, "subject {}", quote(subject)),
        }
    }
}
