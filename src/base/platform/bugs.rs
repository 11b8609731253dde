//! Deliberate bugs, which prove that the chaos program and the simulator catch them. Without the feature
//! `chaos-bugs`, only a simulator can choose one. In a release build [`is`] is then the constant false, and the code
//! that depends on it is not compiled in.

/// The bugs that the variable `HIGHWATER_CHAOS_BUG` can choose, one at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// acks=all is answered as soon as the leader has the records.
    AckBeforeIsr,
    /// A replica whose log diverged from the leader's keeps its records.
    NoTruncation,
    /// Replicas count bytes as synced that they never synced.
    NoFsync,
    /// A leader shrinks the ISR by itself, to any size, and leader epochs are not checked. So it goes on acknowledging
    /// after it was deposed, or cut off from the controller.
    FenceWithoutEpoch,
    /// Consumers are given records above the high watermark.
    HighWatermarkJumps,
    /// Followers and recovery do not learn the batches of idempotent producers, and an unknown producer may begin
    /// anywhere.
    ForgetProducerState,
    /// Offset commits are taken from anyone, member of the group or not, in any generation.
    ZombieCommits,
    /// Consumers with read_committed are given records above the last stable offset.
    UnstableReads,
    /// The offsets of an aborted transaction become the group's offsets.
    AbortedOffsets,
    /// A link that resumes goes on one batch too far.
    LinkSkipsBatch,
    /// Local retention removes segments of a tiered partition that the bucket does not have yet.
    DropBeforeUpload,
    /// A share partition confirms acknowledgements at once, and stores its state only now and then.
    ConfirmBeforeStore,
    /// The id of a permanently deleted schema is free again.
    ReuseSchemaIds,
    /// A node says that a schema does not exist, without proving that its metadata is current.
    StaleSchemas,
    /// The leader of a schedule topic believes its own clock alone.
    TrustOwnClock,
    /// A new leader repeats the stored step of a transfer under a new number.
    RenumberSteps,
    /// An ordered share group does not store its locks.
    ForgetKeyLocks,
    /// A redrive does not remember which letters earlier jobs have used.
    ForgetUsedLetters,
    /// A leader keeps a slow follower out of an ISR that cannot spare it.
    EvictNeededFollower,
    /// A follower's distance does not excuse its delay.
    IgnoreDistance,
}

/// The bugs with their names.
#[cfg(any(feature = "chaos-bugs", debug_assertions))]
pub const NAMES: [(&str, Bug); 20] = [
    ("ack-before-isr", Bug::AckBeforeIsr),
    ("no-truncation", Bug::NoTruncation),
    ("no-fsync", Bug::NoFsync),
    ("fence-without-epoch", Bug::FenceWithoutEpoch),
    ("hw-jumps", Bug::HighWatermarkJumps),
    ("forget-producer-state", Bug::ForgetProducerState),
    ("zombie-commits", Bug::ZombieCommits),
    ("unstable-reads", Bug::UnstableReads),
    ("aborted-offsets", Bug::AbortedOffsets),
    ("link-skips-batch", Bug::LinkSkipsBatch),
    ("drop-before-upload", Bug::DropBeforeUpload),
    ("confirm-before-store", Bug::ConfirmBeforeStore),
    ("reuse-schema-ids", Bug::ReuseSchemaIds),
    ("stale-schemas", Bug::StaleSchemas),
    ("trust-own-clock", Bug::TrustOwnClock),
    ("renumber-steps", Bug::RenumberSteps),
    ("forget-key-locks", Bug::ForgetKeyLocks),
    ("forget-used-letters", Bug::ForgetUsedLetters),
    ("evict-needed-follower", Bug::EvictNeededFollower),
    ("ignore-distance", Bug::IgnoreDistance),
];

/// Whether a real node of this build can have deliberate bugs.
pub const ARE_BUILT_IN: bool = cfg!(feature = "chaos-bugs");

/// Whether this process has that bug.
#[cfg(not(any(feature = "chaos-bugs", debug_assertions)))]
pub const fn is(_: Bug) -> bool {
    false
}

#[cfg(not(any(feature = "chaos-bugs", debug_assertions)))]
const _: () = assert!(!is(Bug::AckBeforeIsr), "a release without the feature chaos-bugs has no deliberate bugs");

/// Whether this process has that bug.
#[cfg(any(feature = "chaos-bugs", debug_assertions))]
pub fn is(bug: Bug) -> bool {
    crate::simulated::if_simulated!(|simulator| simulator.bug().is_some_and(|name| NAMES.contains(&(name, bug))));
    #[cfg(feature = "chaos-bugs")]
    return chosen::is(bug);
    #[cfg(not(feature = "chaos-bugs"))]
    false
}

#[cfg(feature = "chaos-bugs")]
pub use chosen::start;

#[cfg(feature = "chaos-bugs")]
mod chosen {
    use super::{Bug, NAMES};
    use std::sync::OnceLock;

    const VARIABLE: &str = "HIGHWATER_CHAOS_BUG";

    static CHOSEN: OnceLock<Option<Bug>> = OnceLock::new();

    pub(super) fn is(bug: Bug) -> bool {
        CHOSEN.get() == Some(&Some(bug))
    }

    /// Chooses the bug by the environment variable, if the flag was given (`wanted`). The error says what to do.
    pub fn start(wanted: bool) -> Result<(), String> {
        if !wanted {
            return Err(
                "this binary was built with deliberate bugs (feature chaos-bugs) and does not serve; build it \
                        without the feature, or give --i-want-chaos-bugs and never any data that matters"
                    .to_string(),
            );
        }
        let name = std::env::var_os(VARIABLE).map(|name| name.to_string_lossy().into_owned());
        let bug = named(name.as_deref())?;
        logging::warn!(?bug, "this binary has deliberate bugs: it loses data on purpose");
        let _ = CHOSEN.set(bug);
        Ok(())
    }

    /// Returns no bug if there is no name, or an empty one.
    fn named(name: Option<&str>) -> Result<Option<Bug>, String> {
        let Some(name) = name.filter(|name| !name.is_empty()) else { return Ok(None) };
        let known = NAMES.iter().find(|(known, _)| *known == name).map(|(_, bug)| *bug);
        let names: Vec<&str> = NAMES.iter().map(|(name, _)| *name).collect();
        known
            .map(Some)
            .ok_or_else(|| format!("{VARIABLE}: '{name}' is not a known bug; use one of {}", names.join(", ")))
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_bug_is_chosen_by_name() {
            assert_eq!(named(None), Ok(None));
            assert_eq!(named(Some("")), Ok(None));
            assert_eq!(named(Some("no-fsync")), Ok(Some(Bug::NoFsync)));
            assert!(named(Some("no-sleep")).unwrap_err().contains("ack-before-isr, no-truncation"));
        }

        #[test]
        fn without_the_flag_it_does_not_serve() {
            assert!(start(false).unwrap_err().contains("--i-want-chaos-bugs"));
        }
    }
}
