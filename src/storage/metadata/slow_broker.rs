//! Reports of delays, and the controller's verdicts on slow brokers. Heartbeats carry both, and no node stores them.

use highwater_ids::{BrokerEpoch, BrokerId};
use std::time::Duration;

/// A broker's observations of itself, of its followers, and of its leaders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DelayReport {
    /// The broker's config forbids taking it out of the ISRs.
    pub is_exempt: bool,
    /// The broker's config forbids moving its leaderships.
    pub keeps_leading: bool,
    pub pauses: Pauses,
    pub followers: Vec<FollowerDelay>,
    /// The live brokers whose replica ports have not responded to this broker for some seconds.
    pub unreached: Vec<BrokerId>,
}

/// How much the process has stood still in the last seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pauses {
    #[default]
    Rare,
    /// Too often to trust its measurements of other brokers.
    Frequent,
    Constant,
}

/// One follower's acknowledgements, as one leader has timed them in the last seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerDelay {
    pub broker: BrokerId,
    pub lateness: Lateness,
    /// The usual time from an append to this follower's acknowledgement, and to that of the fastest other follower.
    pub delay: Duration,
    pub peers_delay: Duration,
    /// The rate at which the leader appends to the partitions of this follower.
    pub bytes_per_second: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lateness {
    /// There are too few records, or no sound follower to compare with.
    Unknown,
    Prompt,
    /// The follower copies old records, which may delay its other partitions.
    CatchingUp,
    /// The follower is late, but its distance may explain that at this rate.
    Distant,
    /// Often enough to uphold a verdict, but not to begin one.
    OftenLate,
    Late,
    /// So late that no load explains it.
    VeryLate,
}

/// The verdict that a broker is slow. Leaders keep it out of each ISR that can spare it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowBroker {
    pub broker: BrokerId,
    /// A verdict ends with the process.
    pub epoch: BrokerEpoch,
    pub cause: SlowCause,
    /// The earlier verdicts in a row. Each doubles the time for which the broker must be well.
    pub relapses: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowCause {
    Pauses,
    LateAcks {
        delay: Duration,
        peers_delay: Duration,
    },
    /// Its canary finds a slow disk, and no leader can time it.
    Disk,
    /// Its followers cannot fetch from it.
    Unreached,
}

impl SlowCause {
    /// Completes a sentence about a broker.
    pub fn words(self) -> String {
        match self {
            SlowCause::Pauses => "keeps pausing".to_string(),
            SlowCause::Disk => "has a disk that is far slower than those of other brokers".to_string(),
            SlowCause::Unreached => "does not respond on its replica port".to_string(),
            SlowCause::LateAcks { delay, peers_delay } => format!(
                "takes {} ms to copy a record, and other followers take {} ms",
                delay.as_millis(),
                peers_delay.as_millis().max(1)
            ),
        }
    }

    /// Tells an operator where to look.
    pub fn remedy(self) -> &'static str {
        match self {
            SlowCause::Pauses => "Look for a limit on its CPU, for swapping, and for other load on its machine.",
            SlowCause::Disk => "Look for another program that uses the disk, or for a limit of the volume.",
            SlowCause::Unreached => "Look for a firewall, a wrong advertised address, or a hanging disk.",
            SlowCause::LateAcks { .. } => "Check its disks, its network and its CPU.",
        }
    }
}
