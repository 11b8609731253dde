//! Feature levels: the one table of what the cluster may store and send, and from which release on.
//!
//! A new binary changes nothing that the release before it cannot read, until an operator raises the level. So every
//! node can return to that release until then.
//!
//! ```text
//! a request ─→ cluster/channel: Intent::feature ─→ controller ─→ Quorum::propose: Command::feature ─→ the Raft log
//! `cluster upgrade finalize` ─→ controller/upgrade ─→ each node raises its directory's format ─→ FinalizeFeature
//! ```
//!
//! Invariants: nothing above the level is stored or sent, and the level never falls. Only neighbouring releases run
//! together, so the features of [`Level::OLDEST`] and below have no line here.

use highwater_platform::simulated;
use highwater_proto::cluster::LevelRange;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The name under which the image's features hold the level. Every release can store a feature.
pub const LEVEL_FEATURE: &str = "highwater.level";
/// The command that raises the level.
pub const FINALIZE_COMMAND: &str = "highwater cluster upgrade finalize";

/// The first release of each level. A level is closed once that release has shipped.
const RELEASES: [(Level, (u64, u64)); 2] = [(Level(5), (0, 5)), (Level(6), (0, 6))];

/// Declares the features, each with its level and its name for people.
macro_rules! features {
    ($($(#[$doc:meta])* $level:literal $name:ident $words:literal;)+) => {
        /// Something that releases below a level cannot read, or would get wrong.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])* $name,)+
        }

        impl Feature {
            pub const ALL: &[Feature] = &[$(Feature::$name),+];

            pub const fn level(self) -> Level {
                match self {
                    $(Feature::$name => Level($level),)+
                }
            }

            pub const fn words(self) -> &'static str {
                match self {
                    $(Feature::$name => $words,)+
                }
            }
        }
    };
}

features! {
    /// Release 0.5 would cut a log and keep its recovery point, which then describes other records.
    6 RecoveryPoints "recovery points in active segments";
    /// Release 0.5 would drop these fields, and take a range of used letters for all letters up to its end.
    6 JobPositions "the workers of locks, and the positions of letters and deliveries";
    /// Release 0.5 completes moves and gives the bucket up at once, so its image would differ.
    6 TierNotes "checks before a move or the end of tiering deletes a copy";
    6 Protection "protected topics";
    /// Release 0.5 refuses to elect a drained broker while the leader is alive.
    6 DrainedLeaders "drained brokers that lead in place of a failing disk";
    6 Flows "lasting permissions for the schemas of delayed records and dead letters";
    /// After a crash, release 0.5 would not complete the exchange of the files.
    6 StoreRebuild "shortening the file of the metadata log";
    /// Links also store the topic ids that their sources gain, and reversals cut tiered partitions.
    6 MirrorRejoin "mirrors that follow a truncated source";
    6 ListedVoters "votes for the controllers that join a single node";
    /// Release 0.5 gives a partition that is restored with records an empty ELR, so its image would differ.
    6 EligibleFromRestore "eligible replicas of restored partitions";
    /// The image keeps the forks of partitions, and committed offsets carry their topic id and epoch.
    6 Forks "positions that follow unclean elections and recreated topics";
    6 Hold "the hold on deletions, and the offsets that a recovery adopts";
    6 StoredPurges "purges that hold under every leader";
    6 MemberFields "fields for large members of groups, and for the instance ids of streams members";
    6 Resignations "eligible leaders with a full disk";
    /// Release 0.5 would not know that such a batch stands for lost state.
    6 BlankBatches "new replicas of internal topics that are damaged on all disks";
    6 Sets "named sets of declared objects";
    /// Release 0.5 unpacks 2 MiB at most, and knows no schema that takes several commands.
    6 LargeSchemas "schemas above 2 MiB, or above 248 KiB when compressed";
    /// A leader of release 0.5 cannot parse these, and would refuse their records.
    6 ProtobufEditions "schemas with Protobuf editions or other new syntax";
    /// Release 0.5 would deliver nothing from such a batch on.
    6 LargeScheduledBatches "batches of schedule topics that expand beyond 64 MiB";
    /// Release 0.5 keeps the fetch sessions of only four lanes of a follower.
    6 ManyFetchLanes "more than four fetchers for each leader";
    6 SlowFollowerConfigs "changes of highwater.slow.follower.* at run time";
    /// Release 0.5 ignores groups, so their denials would end with a rollback.
    6 SignOn "groups in ACLs, roles in ACLs, and logins on the admin port";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub i16);

impl Level {
    /// The oldest level at which this release runs. Its first controller raises a lower one.
    pub const OLDEST: Level = RELEASES[0].0;
    /// Stands for the levels of all releases that cannot run beside this one.
    const TOO_OLD: Level = Level(Level::OLDEST.0 - 1);

    /// Returns the newest level of this release. A simulated node may play an older one.
    pub fn newest() -> Level {
        let (Level(usual), _) = RELEASES[RELEASES.len() - 1];
        Level(i16::try_from(simulated::limit("newest level", usual.unsigned_abs().into())).unwrap_or(usual))
    }

    /// Returns the newest level of a release such as "0.5.1". Text that names no release is too old.
    pub fn of_release(version: &str) -> Level {
        let mut numbers = version.split('.').map(|number| number.parse::<u64>().ok());
        let release = numbers.next().flatten().zip(numbers.next().flatten());
        RELEASES.iter().rev().find(|(_, first)| release >= Some(*first)).map_or(Level::TOO_OLD, |(level, _)| *level)
    }

    /// Returns the first release that can run at this level, such as "0.5".
    pub fn first_release(self) -> String {
        match RELEASES.iter().find(|(level, _)| *level == self) {
            Some((_, (major, minor))) => format!("{major}.{minor}"),
            None => "a later one".to_string(),
        }
    }

    /// Reads a level from a message. One that is out of range is above every real one.
    pub fn of_field(level: i32) -> Level {
        Level(i16::try_from(level).unwrap_or(i16::MAX))
    }

    /// Returns the newest level of a node that has announced `range`.
    pub fn of_range(range: Option<LevelRange>) -> Level {
        range.map_or(Level::TOO_OLD, |range| Level::of_field(range.newest))
    }

    pub fn has(self, feature: Feature) -> bool {
        self >= feature.level()
    }

    pub fn require(self, feature: Feature) -> Result<(), NeedsLevel> {
        if self.has(feature) { Ok(()) } else { Err(NeedsLevel { feature, level: self }) }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Returns the levels that this node announces.
pub fn own_range() -> Option<LevelRange> {
    Some(LevelRange { oldest: Level::OLDEST.0.into(), newest: Level::newest().0.into() })
}

/// Returns the release that this node announces.
pub fn own_version() -> String {
    let (version, level) = (env!("CARGO_PKG_VERSION"), Level::newest());
    if Level::of_release(version) == level { version.to_string() } else { format!("{}.0", level.first_release()) }
}

/// Returns the message for a node that runs an earlier release, in a cluster that is below [`Level::OLDEST`].
pub fn skipped_release(node: i32, version: &str) -> String {
    let (oldest, release) = (Level::OLDEST.first_release(), Level::newest().first_release());
    let runs = if version.is_empty() { format!("a release before {oldest}") } else { format!("release {version}") };
    format!(
        "node {node} runs {runs}, and the cluster or this node's data is below feature level {}. Start all nodes with \
         {oldest} and run `{FINALIZE_COMMAND}` first, or stop all nodes and start them all with {release}",
        Level::OLDEST
    )
}

/// The refusal of a feature that the cluster's level lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster is at feature level {level}, which lacks {}; upgrade all nodes first, and then run `{FINALIZE_COMMAND}`",
    .feature.words()
)]
pub struct NeedsLevel {
    pub feature: Feature,
    pub level: Level,
}

/// A request to the controller about the level. Each may safely run twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeRequest {
    /// Raises the level to the newest one of the controller's release.
    Finalize,
    /// A barrier behind every attempt to finalize that has begun.
    AwaitAttempts,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_has_the_level_of_its_first_two_numbers() {
        let levels = [("0.1.9", 4), ("0.5.0", 5), ("0.6.1-rc.1", 6), ("1.0.0", 6), ("", 4), ("latest", 4)];
        for (version, level) in levels {
            assert_eq!(Level::of_release(version), Level(level), "{version}");
        }
    }

    #[test]
    fn this_release_has_every_feature() {
        assert_eq!(Level::of_release(env!("CARGO_PKG_VERSION")), Level::newest());
        assert!(Feature::ALL.iter().all(|feature| Level::newest().has(*feature)));
    }

    #[test]
    fn a_refusal_names_the_feature_and_the_command() {
        let refusal = Level(5).require(Feature::Protection).unwrap_err().to_string();
        assert!(refusal.contains("protected topics") && refusal.contains(FINALIZE_COMMAND), "{refusal}");
    }
}
