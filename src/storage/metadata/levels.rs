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
//! Invariants: nothing above the level is stored or sent, and the level never falls.

use highwater_platform::simulated;
use highwater_proto::cluster::LevelRange;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The name under which the image's features hold the level. Every release can store a feature.
pub const LEVEL_FEATURE: &str = "highwater.level";
/// The command that raises the level.
pub const FINALIZE_COMMAND: &str = "highwater cluster upgrade finalize";

/// The first release of each level. A level is closed once that release has shipped.
const RELEASES: [(Level, (u64, u64)); 6] = [
    (Level(1), (0, 1)),
    (Level(2), (0, 2)),
    (Level(3), (0, 3)),
    (Level(4), (0, 4)),
    (Level(5), (0, 5)),
    (Level(6), (0, 6)),
];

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
    2 Transactions "transactions";
    2 Access "users, ACLs and quotas";
    /// Followers of release 0.1 cannot copy a log with gaps.
    2 Compaction "compaction";
    2 LossReports "reports of failed disks";

    3 Balancer "the balancer";
    3 Traffic "figures of traffic";

    4 Links "mirror links";
    4 Tiering "tiered storage";
    4 ShareGroups "share groups";
    4 StreamsGroups "streams groups";
    4 ClientMetrics "client metrics";

    /// Snapshots are lists of sections, and new commands are protobuf messages.
    5 Sections "the new format of metadata";
    5 HealthFacts "health reports between nodes";
    5 TopicRestore "the restore of a single topic";
    5 ReadOnlyRestore "read-only restores";
    /// Release 0.4 would drop the downloaded records again, after the bucket has given them up.
    5 TierDownload "tier disable and highwater.tier.download";
    5 StaticStreamsMembers "static members of streams groups";
    5 ConsumerAssignmentInterval "the group config consumer.assignment.interval.ms";
    /// Release 0.4 would ignore the whole list.
    5 HostOverrides "host names in max.connections.per.ip.overrides";
    /// Release 0.4 would skip the journal's entries for a segment whose file a power cut has taken.
    5 JournaledFirstRecords "a new log's first records in the journal";
    /// Release 0.4 keeps only three fetch sessions of a follower.
    5 FetchLanes "several fetchers for each leader";
    /// Release 0.4 gives a new partition an empty ELR, so its image would differ.
    5 EligibleFromCreation "eligible replicas of new partitions";
    5 Schemas "the schema registry";
    /// Share states are stored in parts, and dead letters are written exactly once.
    5 Jobs "back-off, delays, order by key, long locks and reviving dead records";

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

impl Feature {
    /// Whether users get the feature only with its level. The others are calls that any two upgraded nodes can make, or
    /// are of no concern to users.
    pub fn waits_for_level(self) -> bool {
        use Feature::{EligibleFromCreation, FetchLanes, HealthFacts, JournaledFirstRecords, Sections, Traffic};
        !matches!(self, Traffic | HealthFacts | Sections | JournaledFirstRecords | FetchLanes | EligibleFromCreation)
            && !matches!(self, Feature::ManyFetchLanes | Feature::MemberFields)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub i16);

impl Level {
    /// The oldest level at which this release runs.
    pub const OLDEST: Level = Level(1);
    /// The newest level of the releases that know no levels. They do not announce one, and ignore the stored one.
    pub const UNANNOUNCED_MAX: Level = Level(4);
    /// The lowest level of a recovered cluster, because no older release knows a recovered history.
    pub const RECOVERED_MIN: Level = Level(5);

    /// Returns the newest level of this release. A simulated node may play an older one.
    pub fn newest() -> Level {
        let (Level(usual), _) = RELEASES[RELEASES.len() - 1];
        Level(i16::try_from(simulated::limit("newest level", usual.unsigned_abs().into())).unwrap_or(usual))
    }

    /// Returns the newest level of a release such as "0.4.1". Text that names no release counts as the oldest.
    pub fn of_release(version: &str) -> Level {
        let mut numbers = version.split('.').map(|number| number.parse::<u64>().ok());
        let release = numbers.next().flatten().zip(numbers.next().flatten());
        RELEASES.iter().rev().find(|(_, first)| release >= Some(*first)).map_or(Level::OLDEST, |(level, _)| *level)
    }

    /// Returns the first release that can run at this level, such as "0.4".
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
        let levels =
            [("0.1.9", 1), ("0.2.1-rc.1", 2), ("0.4.0", 4), ("0.5.0", 5), ("1.0.0", 6), ("", 1), ("latest", 1)];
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
        let refusal = Level(3).require(Feature::ShareGroups).unwrap_err().to_string();
        assert!(refusal.contains("share groups") && refusal.contains(FINALIZE_COMMAND), "{refusal}");
    }
}
