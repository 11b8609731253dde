//! Decides which topics and groups a link copies.

use crate::source::metadata::{SourceMetadata, SourceTopic};
use highwater_metadata::image::mirrors::LinkSettings;
use regex::{RegexBuilder, RegexSet, RegexSetBuilder};

/// The names in [`LinkSettings::options`].
pub const EXCLUDE_TOPICS: &str = "exclude.topics";
pub const SKIP_ACLS: &str = "skip.acls";
pub const REPLICATION_FACTOR: &str = "replication.factor";
/// Patterns may match users' topics that begin with `__`. An old link lacks this option and keeps its choice of
/// topics, because this cluster's own clients may use such names by now.
pub const UNDERSCORED_TOPICS: &str = "underscored.topics";

/// Topics that brokers or their plugins write about their own cluster. Kafka marks only some of them as internal.
const BROKERS_TOPICS: [&str; 8] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__cluster_metadata",
    "__remote_log_metadata",
    "__CruiseControlMetrics",
    "__amazon_msk_canary",
    "__amazon_msk_canary_state",
];

const COMPILED_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{pattern}' is not a regular expression ({reason}); write for example 'orders|billing-.*', or '.*' for all")]
pub struct InvalidPattern {
    pattern: String,
    reason: String,
}

#[derive(Clone, Debug)]
pub struct Selection {
    topics: RegexSet,
    excluded_topics: RegexSet,
    groups: RegexSet,
    has_underscored_topics: bool,
    pub copies_acls: bool,
    pub copies_schemas: bool,
    /// −1 stands for the cluster's default.
    pub replication_factor: i16,
}

impl Selection {
    pub fn of(settings: &LinkSettings) -> Result<Selection, InvalidPattern> {
        let options = &settings.options;
        Ok(Selection {
            topics: whole_names(&settings.topics)?,
            excluded_topics: whole_names(options.get(EXCLUDE_TOPICS).cloned().as_slice())?,
            groups: whole_names(&settings.groups)?,
            has_underscored_topics: options.contains_key(UNDERSCORED_TOPICS),
            copies_acls: !options.contains_key(SKIP_ACLS),
            copies_schemas: settings.schemas().is_some(),
            replication_factor: options.get(REPLICATION_FACTOR).and_then(|text| text.parse().ok()).unwrap_or(-1),
        })
    }

    pub fn has_topic(&self, name: &str) -> bool {
        self.matches(name) && (self.has_underscored_topics || !name.starts_with("__"))
    }

    /// Whether the topic would be copied if the link had [`UNDERSCORED_TOPICS`].
    pub(crate) fn overlooks_topic(&self, name: &str) -> bool {
        self.matches(name) && !self.has_topic(name)
    }

    fn matches(&self, name: &str) -> bool {
        !is_brokers_topic(name) && self.topics.is_match(name) && !self.excluded_topics.is_match(name)
    }

    pub(crate) fn topics_in<'a>(&self, metadata: &'a SourceMetadata) -> Vec<(&'a String, &'a SourceTopic)> {
        metadata.topics.iter().filter(|(name, topic)| !topic.is_internal && self.has_topic(name)).collect()
    }

    pub fn has_group(&self, name: &str) -> bool {
        self.groups.is_match(name)
    }

    pub fn copies_groups(&self) -> bool {
        !self.groups.is_empty()
    }
}

pub fn is_brokers_topic(name: &str) -> bool {
    BROKERS_TOPICS.contains(&name)
}

fn whole_names(patterns: &[String]) -> Result<RegexSet, InvalidPattern> {
    let invalid = |pattern: String, error: regex::Error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_string();
        InvalidPattern { pattern, reason }
    };
    // Check each pattern alone, because "a)|(b" would be valid between the brackets below.
    for pattern in patterns {
        let compiled = RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build();
        compiled.map_err(|error| invalid(pattern.clone(), error))?;
    }
    let anchored = patterns.iter().map(|pattern| format!("^(?:{pattern})$"));
    RegexSetBuilder::new(anchored).size_limit(COMPILED_BYTES_MAX).build().map_err(|e| invalid(patterns.join("|"), e))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(topics: &str) -> Result<Selection, InvalidPattern> {
        let options = [(EXCLUDE_TOPICS.to_string(), ".*-tmp".to_string())].into();
        Selection::of(&LinkSettings { topics: vec![topics.into()], options, ..Default::default() })
    }

    #[test]
    fn patterns_match_whole_names_and_never_internal_topics() {
        let some = selection("orders|pay.*").unwrap();
        let names = ["orders", "orders-2", "payments", "pay-tmp"];
        assert_eq!(names.map(|name| some.has_topic(name)), [true, false, true, false]);
        let all = selection(".*").unwrap();
        assert!(all.has_topic("_schemas") && !all.has_topic("__consumer_offsets") && !all.has_group("shop"));
        assert!(selection("*").is_err() && selection("a)|(b").is_err());
    }

    #[test]
    fn only_a_link_with_the_option_copies_users_topics_with_two_underscores() {
        let old = selection(".*").unwrap();
        assert!(!old.has_topic("__heartbeat") && old.overlooks_topic("__heartbeat"));
        let new = Selection { has_underscored_topics: true, ..old.clone() };
        assert!(new.has_topic("__heartbeat") && !new.overlooks_topic("__heartbeat"));
        assert!(!new.has_topic("__remote_log_metadata") && !old.overlooks_topic("__remote_log_metadata"));
    }
}
