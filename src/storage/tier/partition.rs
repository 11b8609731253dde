//! The state of a tiered partition on one replica, and the offsets that follow from it.
//!
//! ```text
//! log start          local start        tiered end       last stable offset
//!     ├── the bucket only ──┼──── both ─────┼── disks only ──────┼──── … log end
//! ```
//!
//! | file | decides |
//! |---|---|
//! | `upload` | when a segment is uploaded, and when those in the bucket are expired or compacted |
//! | `copy` | when uploaded records leave the disk or come back, and when the log begins again at the tiered end |
//! | `retention`, `local` | which records have expired; when the log start rises |
//! | `disks` | when a move may complete, and when the tiering has ended |
//!
//! Each decision is one of the `steps`, which `replica/tier/` performs.

use highwater_config::topic_tiering::Tiering;
use highwater_ids::*;
use highwater_log::config::LogConfig;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::image::Image;
use highwater_metadata::image::tier_notes::Ending;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::levels::Feature;
use std::ops::Range;
use std::sync::{Arc, Weak};

mod copy;
pub mod disks;
mod local;
pub mod retention;
pub mod steps;
mod upload;

/// The time for a follower to begin at the tiered end and to catch up from there.
const FOLLOWER_WAIT_MS: i64 = 30_000;

/// Invariants:
/// - `entry` never goes back to an older image.
/// - `wanted_start` and `restart` belong to one leader epoch, in which `wanted_start` never falls.
/// - Local retention and trims never reach above the high watermark.
pub struct TierState {
    tiering: Tiering,
    /// The topic's own retention and compaction, which apply to the bucket. The log has the local ones.
    whole: LogConfig,
    /// `None` until a leader has committed the first entry.
    entry: Option<TieredPartition>,
    /// The revision of all tiers in the image that `entry` is from.
    seen_revision: u64,
    /// The log start that this leader is about to commit.
    wanted_start: Offset,
    /// Records below this offset are uploaded at once.
    urgent_end: Offset,
    /// When this leader first saw the oldest records that are not uploaded.
    pending_since_ms: Option<i64>,
    is_retention_due: bool,
    /// The partition is a mirror, so its source's log start takes the place of the topic's retention.
    follows_source: bool,
    /// The partition is a mirror, and a reversal has cut off all its records.
    is_copied_again: bool,
    /// The entry has changed, so local segments may go.
    is_trim_due: bool,
    restart: Restart,
    /// When this leader began to keep its local start for a follower.
    follower_wait_since_ms: Option<i64>,
    /// Local retention removes the segments below this offset, once the bucket is seen to have their records.
    expired_local_end: Offset,
    /// The first offset that stays on the disk because its object is missing or damaged.
    unconfirmed_at: Option<Offset>,
    /// The offsets that a damaged follower must still see in the bucket, before it drops them to reach its leader's disk.
    unseen_for_fill: Option<Range<Offset>>,
    /// Set if the topic is no longer tiered. It comes from the image that `entry` is from.
    ending: Option<Ending>,
    /// The followers that this leader has sent to the bucket, and that have not fetched since.
    stranded: Vec<BrokerId>,
    /// A move is under way that removes replicas.
    is_losing_replicas: bool,
    /// The offsets that this leader has read in the bucket during that move.
    seen_for_move: Range<Offset>,
    /// When this replica last reported the lowest local start, or first could have.
    start_reported_ms: Option<i64>,
    /// The reason why the move does not complete. It is only shown.
    pub move_problem: Option<String>,
    /// No new revision is begun while a repair holds this token.
    pause: Weak<()>,
    /// The error of the last attempt to change the bucket or to begin from it. It is only shown.
    pub problem: Option<String>,
    /// The error of the last attempt to drop or to download records. It is only shown.
    pub copy_problem: Option<String>,
}

/// The facts about the replica that the decisions need.
#[derive(Clone, Copy)]
pub struct LocalCopy<'a> {
    pub log: &'a PartitionLog,
    pub high_watermark: Offset,
    /// The newest leader epoch that the replica has seen, and the broker that was elected in it.
    pub epoch: LeaderEpoch,
    pub elected: Option<BrokerId>,
    /// `None` unless this replica leads.
    pub leader: Option<&'a dyn Leading>,
    pub is_in_sync: bool,
    /// The epoch of the last unclean election, and whether it came after the log's last epoch.
    pub unclean_epoch: Option<LeaderEpoch>,
    pub has_missed_unclean_election: bool,
    /// On a follower: the leader's local start in its first response of this epoch.
    pub leader_first_start: Option<Offset>,
    /// The controller knows no other replica that could take over from this damaged one.
    pub is_alone: bool,
}

/// The facts that only a leader has.
pub trait Leading {
    fn epoch(&self) -> LeaderEpoch;
    fn knows_high_watermark(&self) -> bool;
    /// Returns the local start of a follower, or `None` if it has not fetched in this leader epoch.
    fn follower_start(&self, broker: BrokerId) -> Option<Offset>;
}

/// The tiering of one partition, as this replica knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierStatus {
    pub start: Offset,
    pub local_start: Offset,
    pub tiered_end: Offset,
    pub local_bytes: u64,
    pub tiered_bytes: u64,
    /// The bytes that are not uploaded yet.
    pub pending_bytes: u64,
    /// On a leader: since when stable records wait for their upload.
    pub pending_since_ms: Option<i64>,
    pub is_copy_disabled: bool,
    /// The error of the last step, if it has failed.
    pub problem: Option<String>,
    /// The first offset on the disk. It is below the local start while compacted records wait to be dropped.
    pub log_start: Offset,
    /// The replica gets all records back from the bucket, and keeps them.
    pub downloads: bool,
}

/// Whether the log is to begin again at the tiered end. The replica neither leads nor fetches meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    No,
    /// The follower is empty. It may fetch from the leader instead, if the bucket fails.
    Shortcut,
    /// The shortcut was taken or has failed in this leader epoch. The tiered end may rise during each restart, so a
    /// follower that took it again might never fetch.
    Declined,
    /// The log must begin at this offset or later.
    Needed(Offset),
}

impl TierState {
    /// Returns the state for a topic with this config. It is `None` unless the topic is tiered.
    pub fn configured(
        known: Option<Box<TierState>>,
        tiering: Option<Tiering>,
        whole: LogConfig,
    ) -> Option<Box<TierState>> {
        let tiering = tiering?;
        Some(Box::new(match known {
            Some(known) => TierState { tiering, whole, is_trim_due: true, is_retention_due: true, ..*known },
            None => TierState {
                tiering,
                whole,
                entry: None,
                seen_revision: 0,
                wanted_start: Offset::ZERO,
                urgent_end: Offset::ZERO,
                pending_since_ms: None,
                is_retention_due: false,
                follows_source: false,
                is_copied_again: false,
                is_trim_due: false,
                restart: Restart::No,
                follower_wait_since_ms: None,
                problem: None,
                expired_local_end: Offset::ZERO,
                unconfirmed_at: None,
                unseen_for_fill: None,
                copy_problem: None,
                ending: None,
                stranded: Vec::new(),
                is_losing_replicas: false,
                seen_for_move: Range::default(),
                start_reported_ms: None,
                move_problem: None,
                pause: Weak::new(),
            },
        }))
    }

    /// Takes the partition's entry from an image, unless a newer one was seen. Retention in the bucket is off while
    /// the partition is a mirror. Returns whether local segments may go.
    pub fn show(&mut self, image: &Image, id: TopicPartition, is_mirror: bool) -> bool {
        if image.tiers.revision >= self.seen_revision {
            let entry = image.tiers.partitions.get(&id).copied();
            self.is_trim_due |= entry != self.entry;
            (self.entry, self.seen_revision) = (entry, image.tiers.revision);
            self.ending = image.tier_ending(id);
            let reversal = image.mirrors.partition(id).filter(|it| !it.is_writable).and_then(|it| it.reversal);
            self.is_copied_again = reversal.is_some_and(|it| it.cuts_tail && it.common_end == Offset::ZERO);
        }
        self.is_losing_replicas = image.partition(id).is_some_and(|view| !view.removing().is_empty());
        if !self.is_losing_replicas {
            self.seen_for_move = Range::default();
        }
        self.follows_source = is_mirror;
        self.is_trim_due
    }

    /// Forgets the wishes of the last leader epoch.
    pub fn begin_epoch(&mut self) {
        (self.wanted_start, self.restart) = (Offset::ZERO, Restart::No);
        (self.pending_since_ms, self.follower_wait_since_ms, self.problem) = (None, None, None);
        (self.seen_for_move, self.move_problem) = (Range::default(), None);
        self.unseen_for_fill = None;
        self.stranded.clear();
    }

    pub fn is_losing_replicas(&self) -> bool {
        self.is_losing_replicas
    }

    /// Returns a token that keeps new revisions from beginning; `None` while another caller holds one.
    pub fn pause(&mut self) -> Option<Arc<()>> {
        let token = (self.pause.strong_count() == 0).then(|| Arc::new(()))?;
        self.pause = Arc::downgrade(&token);
        Some(token)
    }

    /// Returns the status without its pending bytes, because they need a read.
    pub fn status(&self, LocalCopy { log, leader, .. }: LocalCopy<'_>) -> TierStatus {
        let entry = self.entry.unwrap_or_default();
        // A follower that failed to take the shortcut fetches from its leader instead.
        let is_retried = leader.is_some() || matches!(self.restart, Restart::Needed(_));
        let problem = self.problem.as_ref().filter(|_| is_retried);
        TierStatus {
            start: self.log_start(log),
            local_start: self.local_start(log),
            tiered_end: entry.end(),
            local_bytes: log.size_bytes(),
            tiered_bytes: entry.bytes(),
            pending_bytes: 0,
            pending_since_ms: self.pending_since_ms,
            is_copy_disabled: self.tiering.is_copy_disabled,
            problem: problem.or(self.move_problem.as_ref()).or(self.copy_problem.as_ref()).cloned(),
            log_start: log.log_start(),
            downloads: self.tiering.downloads,
        }
    }

    /// Whether a follower that fetches at `offset` must begin at the tiered end. `last_epoch` is that of its last
    /// record, or −1 if that needs no comparison.
    ///
    /// A log that ends exactly at the local start may hold other records than the bucket. Its producers and open
    /// transactions would outlive those records.
    pub fn sends_to_bucket(&self, log: &PartitionLog, offset: Offset, last_epoch: LeaderEpoch) -> bool {
        let Some(stored) = self.readable(log).and_then(|entry| entry.stored) else { return false };
        if offset != log.log_start() || last_epoch == LeaderEpoch::NONE {
            return offset < log.log_start();
        }
        Some(last_epoch) != if offset == stored.end { Some(stored.last_epoch) } else { log.epoch_at(offset) }
    }

    /// Keeps the local start for a while, or a follower that begins at the tiered end could be below it again at once.
    /// A wait is followed by as long a time without one, so a follower that never arrives cannot fill the disk.
    pub fn begin_wait_for_follower(&mut self, now_ms: i64) {
        if !self.has_wait_begun_within(2 * FOLLOWER_WAIT_MS, now_ms) {
            self.follower_wait_since_ms = Some(now_ms);
        }
    }

    /// Whether local retention and compaction rest, because both raise the local start.
    fn waits_for_follower(&self, now_ms: i64) -> bool {
        self.has_wait_begun_within(FOLLOWER_WAIT_MS, now_ms)
    }

    fn has_wait_begun_within(&self, span_ms: i64, now_ms: i64) -> bool {
        self.follower_wait_since_ms.is_some_and(|since_ms| now_ms.abs_diff(since_ms) < span_ms.unsigned_abs())
    }

    /// Whether the producer has an open transaction whose marker was lost with the disks. An uploaded transaction had
    /// its marker, and the bucket records the outcome. A mirror copies the marker again from its source.
    pub fn has_lost_marker(&self, log: &PartitionLog, producer: ProducerId) -> bool {
        let Some(entry) = self.entry.filter(|entry| entry.stored.is_some_and(|it| it.state.is_some())) else {
            return false;
        };
        let start = log.producer_state(producer).and_then(|known| known.transaction_start);
        !self.follows_source && start.is_some_and(|start| start < entry.end())
    }

    /// Returns the entry, if clients can read from its start on without a gap.
    pub fn readable(&self, log: &PartitionLog) -> Option<TieredPartition> {
        self.entry.filter(|entry| entry.has_records() && log.log_start() <= entry.end())
    }

    /// Returns the log start that clients see.
    pub fn log_start(&self, log: &PartitionLog) -> Offset {
        self.readable(log).map_or(log.log_start().max(self.obsolete_end()), |entry| entry.start)
    }

    /// Returns the offset from which the disk may be read.
    pub fn local_start(&self, log: &PartitionLog) -> Offset {
        log.log_start().max(self.obsolete_end())
    }

    /// Returns the offset below which retention or a client has deleted the records.
    pub fn deleted_end(&self) -> Offset {
        self.entry.map_or(Offset::ZERO, |entry| entry.start)
    }

    /// Returns the offset below which the disk's records are deleted, or compacted in the bucket.
    pub fn obsolete_end(&self) -> Offset {
        let Some(entry) = self.entry else { return Offset::ZERO };
        // When the tiering ends, the disks' records count again.
        let stored = entry.stored.filter(|_| self.ending.is_none());
        stored.map_or(entry.start, |stored| entry.start.max(stored.compaction.clean_end))
    }

    /// Returns the offset at which the next upload begins.
    pub fn covered_end(&self) -> Offset {
        self.entry.map_or(Offset::ZERO, |entry| entry.covered_end())
    }

    /// Returns the offset behind the last uploaded record.
    pub fn tiered_end(&self) -> Offset {
        self.entry.map_or(Offset::ZERO, |entry| entry.end())
    }
}

/// Returns the log start that clients see, of a tiered partition or any other.
pub fn visible_start(tier: &Option<Box<TierState>>, log: &PartitionLog, high_watermark: Offset) -> Offset {
    tier.as_ref().map_or(log.log_start(), |tier| tier.log_start(log).min(high_watermark))
}

/// Returns the offset below which no fork has given the offsets of this log to other records.
pub fn common_end(image: &Image, partition: TopicPartition, copy: LocalCopy<'_>) -> Offset {
    let (log, offset) = (copy.log, copy.log.log_end());
    if !copy.has_missed_unclean_election {
        return offset;
    }
    // Below level 6 the image does not know where an unclean election has forked.
    let last_epoch = log.epoch_at(offset + -1).filter(|_| image.allows(Feature::Forks));
    match last_epoch.map(|epoch| image.continuity(Position { partition, epoch, offset })) {
        Some(Continuity::Same) => offset,
        Some(Continuity::PartsAt(end)) => end,
        Some(Continuity::Undecided | Continuity::OtherTopic) | None => Offset::ZERO,
    }
}
