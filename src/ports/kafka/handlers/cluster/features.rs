//! Lists the cluster's features under Kafka's names (KIP-584). ApiVersions reports them, and UpdateFeatures is
//! checked against them.
//!
//! Clients use every feature that they find here, so the table holds only features that are built. Each feature has one
//! level, which every node of this release serves, so no level can be raised or lowered.

use highwater_metadata::group_change::GroupFeature;

const SHARE: &str = GroupFeature::Share.name();
const STREAMS: &str = GroupFeature::Streams.name();

/// One feature, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Feature {
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
    /// The level in force.
    pub finalized: i16,
}

const fn only(name: &'static str, level: i16) -> Feature {
    Feature { name, min: level, max: level, finalized: level }
}

/// Sorted by name.
pub(crate) const SUPPORTED: &[Feature] = &[
    // KIP-966: replicas outside of the ISR that may still be elected without losing records.
    only("eligible.leader.replicas.version", 1),
    // KIP-848: clients look for it before they use the consumer protocol.
    only("group.version", 1),
    // KIP-853: voters are added and removed while the cluster runs.
    only("kraft.version", 1),
    // 4.3-IV0. Tools infer the broker's release from it.
    only("metadata.version", 30),
    // KIP-932. Level 2 only adds dead letters (KIP-1191), so a request for level 1 is met too.
    Feature { min: 1, ..only(SHARE, GroupFeature::Share.level()) },
    // KIP-1071.
    only(STREAMS, GroupFeature::Streams.level()),
    // KIP-890: a new epoch for each transaction, and partitions that are added by their first batch.
    only("transaction.version", 2),
];

/// The reason why a feature keeps its level. The message is for the client's user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FeatureError {
    #[error("level {level} of the feature {name} is refused: this release has no such feature")]
    Unsupported { name: String, level: i16 },
    #[error("level {level} of the feature {name} is refused: this release supports only level {only}")]
    OtherLevel { name: String, level: i16, only: i16 },
    #[error("level {level} of the feature {name} is refused: a level is at least 0")]
    Negative { name: String, level: i16 },
}

/// Checks whether `name` may be set to `level`. Only its present level is allowed. Level 0 means that a feature is
/// off, as all unknown features are.
pub(crate) fn check(name: &str, level: i16) -> Result<(), FeatureError> {
    let told = || name.chars().take(NAME_CHARS_MAX).collect::<String>();
    match SUPPORTED.iter().find(|feature| feature.name == name) {
        _ if level < 0 => Err(FeatureError::Negative { name: told(), level }),
        Some(feature) if (feature.min..=feature.finalized).contains(&level) => Ok(()),
        Some(feature) => Err(FeatureError::OtherLevel { name: told(), level, only: feature.finalized }),
        None if level == 0 => Ok(()),
        None => Err(FeatureError::Unsupported { name: told(), level }),
    }
}

/// The most characters of a client's feature name that an answer repeats.
const NAME_CHARS_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_may_be_set_to_the_level_that_it_has() {
        assert!(SUPPORTED.windows(2).all(|pair| pair[0].name < pair[1].name));
        for feature in SUPPORTED {
            assert!(feature.min >= 1 && (feature.min..=feature.max).contains(&feature.finalized), "{feature:?}");
            assert_eq!(check(feature.name, feature.finalized), Ok(()));
        }
        assert_eq!(check("other.version", 0), Ok(()), "it is off");
    }

    #[test]
    fn anything_else_is_refused_with_a_reason() {
        for (name, level, reason) in [
            ("metadata.version", 29, "supports only level 30"),
            ("metadata.version", 31, "supports only level 30"),
            ("group.version", 0, "supports only level 1"),
            ("other.version", 1, "no such feature"),
            ("group.version", -1, "at least 0"),
        ] {
            let refused = check(name, level).unwrap_err().to_string();
            assert!(refused.contains(reason) && refused.contains(name), "{refused}");
        }
    }
}
