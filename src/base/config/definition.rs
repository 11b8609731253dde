//! Definitions of configs with Kafka's names: default, kind and limits. Also checks names and values.

use std::net::IpAddr;

/// The definition of one config, as DescribeConfigs shows it.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    pub name: &'static str,
    pub default: &'static str,
    pub kind: Kind,
    pub doc: &'static str,
    pub effect: Effect,
    /// How the broker config can be changed: this one, or the synonym.
    pub change: Change,
    /// The broker config that gives the default of a topic or group config, if any.
    pub broker_synonym: Option<&'static str>,
    pub(super) broker_kind: Kind,
    /// `None` if the synonym has the same text.
    pub(super) broker_doc: Option<&'static str>,
    /// Kafka's minimum, where Highwater accepts lower values in stored metadata and in files.
    pub(super) kafka_min: Option<i64>,
    /// The broker configs that give the minimum and the maximum of a group's own value.
    pub(super) broker_bounds: [Option<&'static Definition>; 2],
}

/// The way to change a broker config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Only the node's configuration sets it. The others can change while brokers run.
    Restart,
    /// For one broker, or as the default of all.
    Anywhere,
    /// For one broker at a time, as Kafka demands for the configs of listeners. A mistake then shuts clients out of
    /// that broker only, and can be undone through another.
    PerBroker,
    /// Only as the default of all brokers, because the controller reads it.
    ForController,
    /// Only as the default of all brokers, and a node's file only gives the first controller the initial value. Such a
    /// config decides which records may be lost or which replica may lead, so all brokers must have the same value.
    ClusterWide,
    /// Only as the default of all brokers, and only by an administrator, because it decides which logins are trusted.
    /// Without such a default, the node's file gives the value.
    ByAdministrator,
}

impl Change {
    pub fn is_dynamic(self) -> bool {
        self != Change::Restart
    }

    pub fn is_only_for_all_brokers(self) -> bool {
        matches!(self, Change::ForController | Change::ClusterWide | Change::ByAdministrator)
    }
}

/// The effect of a config in Highwater. All of Kafka's names are known, so that files and tools made for Kafka keep
/// working.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Works,
    /// Every value is accepted, and none has an effect. `doc` says why.
    None,
    /// Only the default is accepted, because another value would promise something that Highwater does not do. `doc`
    /// says what to do instead.
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Boolean,
    Int {
        min: i64,
        max: i64,
    },
    /// A number from `min` to `max`, or −1.
    IntOrAuto {
        min: i64,
        max: i64,
    },
    Decimal {
        min: f64,
        max: f64,
    },
    Text,
    /// A text that is never shown.
    Secret,
    List,
    OneOf(&'static [&'static str]),
    /// One of these words, in upper or lower case.
    OneOfAnyCase(&'static [&'static str]),
    ListOf(&'static [&'static str]),
    /// `*`, or a list of partition:broker pairs.
    Replicas,
    /// A list of address:count pairs.
    AddressCounts,
}

/// The error for a refused config. Its message names the config, the given value and the allowed ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub String);

impl Definition {
    /// Returns the definition of the broker config that gives the default of this topic or group config.
    pub fn synonym(&self) -> Option<Definition> {
        let (name, kind, doc) = (self.broker_synonym?, self.broker_kind, self.broker_doc.unwrap_or(self.doc));
        Some(Definition { name, kind, doc, broker_synonym: None, ..*self })
    }

    /// Returns the name under which brokers know this config.
    pub fn broker_name(&self) -> &'static str {
        self.broker_synonym.unwrap_or(self.name)
    }

    /// Returns the canonical form of a value, in which it is stored and shown: without surrounding blanks, booleans in
    /// lower case, lists without blanks and repetitions. Refuses a value that is not allowed; the error says which ones
    /// are.
    pub fn normalise(&self, value: &str) -> Result<String, ConfigError> {
        let value = value.trim();
        // If the default is empty, an empty value means the default.
        if value.is_empty() && self.default.is_empty() {
            return Ok(String::new());
        }
        let normal = self.kind.normalise(value).map_err(|allowed| {
            let shown = if self.kind == Kind::Secret { "…" } else { value };
            ConfigError(format!("invalid value '{shown}' for {}: it must be {allowed}", self.name))
        })?;
        if self.effect == Effect::Refused && normal != self.default {
            let shown = if self.kind == Kind::Secret { "…" } else { &normal };
            return Err(ConfigError(format!("{} cannot be '{shown}'. {}", self.name, self.doc)));
        }
        Ok(normal)
    }

    /// Refuses a canonical value that is below Kafka's minimum, although it would work here. Used only for requests of
    /// Kafka clients.
    pub fn check_kafkas_bounds(&self, value: &str) -> Result<(), ConfigError> {
        let allowed = match (self.kafka_min, value.parse::<i64>()) {
            (_, Ok(0)) if self.name == "log.retention.ms" => "1, or -1 to keep all records".to_string(),
            (Some(min), Ok(number)) if number < min => min.to_string(),
            _ => return Ok(()),
        };
        Err(ConfigError(format!("invalid value '{value}' for {}: it must be at least {allowed}", self.name)))
    }
}

impl Kind {
    /// Returns the canonical form of the value. The error says which values are allowed.
    fn normalise(self, value: &str) -> Result<String, String> {
        let number = || value.parse::<i64>().ok();
        let word = |words: &[&str]| words.iter().find(|word| word.eq_ignore_ascii_case(value)).map(|w| w.to_string());
        match self {
            Kind::Boolean => word(&["true", "false"]).ok_or_else(|| "true or false".to_string()),
            Kind::Int { min, max } => number()
                .filter(|number| (min..=max).contains(number))
                .map(|number| number.to_string())
                .ok_or_else(|| format!("a whole number from {min} to {max}")),
            Kind::IntOrAuto { min, max } => number()
                .filter(|number| *number == -1 || (min..=max).contains(number))
                .map(|number| number.to_string())
                .ok_or_else(|| format!("a whole number from {min} to {max}, or -1")),
            Kind::Decimal { min, max } => value
                .parse::<f64>()
                .ok()
                .filter(|number| (min..=max).contains(number))
                .map(|number| format!("{number:?}"))
                .ok_or_else(|| format!("a number from {min:?} to {max:?}")),
            Kind::OneOf(allowed) if allowed.contains(&value) => Ok(value.to_string()),
            Kind::OneOf(allowed) => Err(format!("one of {}", allowed.join(", "))),
            Kind::OneOfAnyCase(allowed) => word(allowed).ok_or_else(|| format!("one of {}", allowed.join(", "))),
            Kind::ListOf(allowed) if items(value).all(|item| allowed.contains(&item)) => Ok(list(value)),
            Kind::ListOf(allowed) => Err(format!("a comma-separated list of {}", allowed.join(", "))),
            Kind::Replicas if value == "*" || replicas(value).all(|item| item.is_some()) => Ok(list(value)),
            Kind::Replicas => Err("* or a comma-separated list of partition:broker, such as 0:1,0:2".to_string()),
            Kind::AddressCounts if address_counts(value).all(|item| item.is_some()) => Ok(list(value)),
            Kind::AddressCounts => Err("hosts with counts, such as 10.0.0.7:200,[::1]:50,proxy:900".to_string()),
            Kind::List => Ok(list(value)),
            Kind::Text | Kind::Secret => Ok(value.to_string()),
        }
    }
}

/// Returns the items of a comma-separated list, without empty ones.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn list(value: &str) -> String {
    let mut seen = std::collections::BTreeSet::new();
    items(value).filter(|item| seen.insert(*item)).collect::<Vec<_>>().join(",")
}

/// Returns the partition and broker of each item; `None` for an item of another form.
fn replicas(list: &str) -> impl Iterator<Item = Option<(i32, i32)>> {
    items(list).map(|item| {
        let (partition, broker) = item.split_once(':')?;
        let number = |text: &str| text.parse::<i32>().ok().filter(|number| *number >= 0);
        Some((number(partition)?, number(broker)?))
    })
}

/// Returns the IP address or host name of each item, and its count; `None` for an item of another form.
pub fn address_counts(list: &str) -> impl Iterator<Item = Option<(&str, usize)>> {
    items(list).map(|item| {
        let (host, count) = item.rsplit_once(':')?;
        let host = host.trim_matches(['[', ']', ' ']);
        // Digits and dots alone are a mistyped address.
        let is_name = host.len() <= 253
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
            && host.bytes().any(|byte| byte.is_ascii_alphabetic());
        (is_name || host.parse::<IpAddr>().is_ok()).then_some((host, count.trim().parse().ok()?))
    })
}

/// Tells whether a value of [`Kind::Replicas`] includes the replica of this partition on this broker.
pub fn names_replica(list: &str, partition: i32, broker: i32) -> bool {
    list.trim() == "*" || replicas(list).any(|item| item == Some((partition, broker)))
}

/// Finds `name` among definitions that are sorted by name.
pub fn find_known(definitions: &'static [Definition], name: &str) -> Option<&'static Definition> {
    let place = definitions.binary_search_by(|definition| definition.name.cmp(name)).ok()?;
    definitions.get(place)
}

/// Like [`find_known`], but an unknown name is an error that suggests the nearest known one.
pub fn find(definitions: &'static [Definition], name: &str) -> Result<&'static Definition, ConfigError> {
    let names = definitions.iter().map(|definition| definition.name);
    find_known(definitions, name).ok_or_else(|| unknown("config", name, names))
}

/// Length up to which an unknown name is compared with the known ones, none of which is longer. The time to compare two
/// names grows with the product of their lengths.
const NAME_BYTES_MAX: usize = 100;

/// Returns the error for an unknown name. It suggests the nearest known one.
pub fn unknown<'a>(what: &str, name: &str, known: impl Iterator<Item = &'a str>) -> ConfigError {
    if name.len() > NAME_BYTES_MAX {
        return ConfigError(format!("unknown {what} '{}…'", name.chars().take(NAME_BYTES_MAX).collect::<String>()));
    }
    let nearest = known.max_by(|a, b| strsim::jaro_winkler(a, name).total_cmp(&strsim::jaro_winkler(b, name)));
    ConfigError(match nearest {
        Some(nearest) => format!("unknown {what} '{name}'; did you mean '{nearest}'?"),
        None => format!("unknown {what} '{name}'"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: Definition = crate::declare::define("retention.ms", "604800000", crate::declare::at_least(-1));

    #[test]
    fn a_refused_value_says_what_is_allowed() {
        let error = SAMPLE.normalise("soon").unwrap_err();
        assert!(error.0.contains("retention.ms") && error.0.contains("-1"), "{error}");
        assert!(SAMPLE.normalise("-2").is_err());
        assert!(SAMPLE.normalise("-1").is_ok());
    }

    #[test]
    fn values_are_normalised() {
        let of = |kind, value: &str| Definition { kind, ..SAMPLE }.normalise(value).ok();
        let some = |text: &str| Some(text.to_string());
        for value in ["true", " TRUE ", "True"] {
            assert_eq!(of(Kind::Boolean, value), some("true"), "{value}");
        }
        assert_eq!(of(Kind::Boolean, "yes"), None);
        assert_eq!(SAMPLE.normalise(" +5000 "), Ok("5000".to_string()));
        let policies = Kind::ListOf(&["compact", "delete"]);
        assert_eq!(of(policies, "compact, delete,compact"), some("compact,delete"));
        assert_eq!((of(policies, ""), of(policies, "Delete")), (some(""), None));
        assert_eq!(of(Kind::OneOfAnyCase(&["upgrade", "disabled"]), "Disabled"), some("disabled"));
        assert_eq!((of(Kind::OneOf(&["gzip"]), " gzip"), of(Kind::OneOf(&["gzip"]), "GZIP")), (some("gzip"), None));
        let ratio = Kind::Decimal { min: 0.0, max: 1.0 };
        assert_eq!(
            [".5", "1", "hello", "1.1", "NaN"].map(|v| of(ratio, v)),
            [some("0.5"), some("1.0"), None, None, None]
        );
        let level = Kind::IntOrAuto { min: 1, max: 9 };
        assert_eq!(["-1", "0", "9", "10"].map(|v| of(level, v)), [some("-1"), None, some("9"), None]);
    }

    #[test]
    fn a_config_that_is_not_served_keeps_its_default_and_a_secret_is_hidden() {
        let definition = Definition { kind: Kind::Secret, default: "", effect: Effect::Refused, ..SAMPLE };
        assert_eq!(definition.normalise(""), Ok(String::new()));
        assert!(!definition.normalise("hunter2").unwrap_err().0.contains("hunter2"));
        let ignored = Definition { effect: Effect::None, ..SAMPLE };
        assert_eq!(ignored.normalise("7"), Ok("7".to_string()));
    }

    #[test]
    fn a_list_of_replicas_names_those_in_it() {
        let replicas = Definition { name: "x.throttled.replicas", default: "", kind: Kind::Replicas, ..SAMPLE };
        for good in ["", "*", "0:1", "0:1, 12:3", "0:1,"] {
            assert!(replicas.normalise(good).is_ok(), "{good}");
        }
        for bad in ["0", "0:1:2", "0:-1", "a:1", "*,0:1", "none"] {
            assert!(replicas.normalise(bad).unwrap_err().0.contains("partition:broker"), "{bad}");
        }
        assert!(names_replica("0:1, 12:3", 12, 3) && names_replica(" * ", 5, 6));
        assert!(!names_replica("0:1,12:3", 12, 1) && !names_replica("", 0, 0));
    }

    #[test]
    fn an_unknown_name_is_answered_with_the_nearest() {
        assert!(unknown("config", &"x".repeat(1 << 20), ["retention.ms"].into_iter()).0.len() < 200);
        let error = unknown("config", "retention.mss", ["retention.ms", "segment.bytes"].into_iter());
        assert!(error.0.contains("did you mean 'retention.ms'"), "{error}");
    }
}
