//! The state of a tiered partition on one replica, and the offsets that follow from it.
//!
//! ```text
//! log start          local start        tiered end       last stable offset
//!     ├── the bucket only ──┼──── both ─────┼── disks only ──────┼──── … log end
//! ```
//!
//! `plan` decides the steps that commit or upload. `copy` decides when uploaded records leave the disk or come back,
//! and when the log begins again at the tiered end. `disks` decides when a move completes, and when the tiering has
//! ended.

use super::actions::PendingActions;
use super::integrity::Integrity;
use super::role::Role;
use crate::config::untiered_log_config;
use crate::status::TierStatus;
use highwater_config::topic::TopicConfig;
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
pub(crate) mod disks;
mod plan;

/// The time for a follower to begin at the tiered end and to catch up from there.
const FOLLOWER_WAIT_MS: i64 = 30_000;

/// Invariants:
/// - `entry` never goes back to an older image.
/// - `wanted_start` and `restart` belong to one leader epoch, in which `wanted_start` never falls.
/// - Local retention and trims never reach above the high watermark.
pub(crate) struct TierState {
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

/// The other parts of the replica, as far as the tier's decisions look at them.
#[derive(Clone, Copy)]
pub(crate) struct LocalCopy<'a> {
    pub log: &'a PartitionLog,
    pub role: &'a Role,
    pub integrity: &'a Integrity,
    pub high_watermark: Offset,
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
    pub(crate) fn configured(known: Option<Box<TierState>>, config: &TopicConfig) -> Option<Box<TierState>> {
        let (tiering, whole) = (config.tiering?, untiered_log_config(config));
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
    /// the partition is a mirror.
    pub(super) fn show(&mut self, image: &Image, id: TopicPartition, is_mirror: bool, actions: &mut PendingActions) {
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
        (self.follows_source, actions.tier) = (is_mirror, true);
        // A deletion of records may wait for the entry's start.
        actions.follower_start |= self.is_trim_due;
    }

    /// Forgets the wishes of the last leader epoch.
    pub(crate) fn begin_epoch(&mut self) {
        (self.wanted_start, self.restart) = (Offset::ZERO, Restart::No);
        (self.pending_since_ms, self.follower_wait_since_ms, self.problem) = (None, None, None);
        (self.seen_for_move, self.move_problem) = (Range::default(), None);
        self.unseen_for_fill = None;
        self.stranded.clear();
    }

    pub(crate) fn is_losing_replicas(&self) -> bool {
        self.is_losing_replicas
    }

    /// Returns a token that keeps new revisions from beginning; `None` while another caller holds one.
    pub(crate) fn pause(&mut self) -> Option<Arc<()>> {
        let token = (self.pause.strong_count() == 0).then(|| Arc::new(()))?;
        self.pause = Arc::downgrade(&token);
        Some(token)
    }

    /// Returns the status without its pending bytes, because they need a read.
    pub(crate) fn status(&self, LocalCopy { log, role, .. }: LocalCopy<'_>) -> TierStatus {
        let entry = self.entry.unwrap_or_default();
        // A follower that failed to take the shortcut fetches from its leader instead.
        let is_retried = role.is_leader() || matches!(self.restart, Restart::Needed(_));
        let problem = self.problem.as_ref().filter(|_| is_retried);
        TierStatus {
            start: self.log_start(log),
            local_start: self.local_start(log),
            tiered_end: entry.end(),
            local_bytes: log.size_bytes(),
            remote_bytes: entry.bytes(),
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
    pub(crate) fn sends_to_bucket(&self, log: &PartitionLog, offset: Offset, last_epoch: LeaderEpoch) -> bool {
        let Some(stored) = self.readable(log).and_then(|entry| entry.stored) else { return false };
        if offset != log.log_start() || last_epoch == LeaderEpoch::NONE {
            return offset < log.log_start();
        }
        Some(last_epoch) != if offset == stored.end { Some(stored.last_epoch) } else { log.epoch_at(offset) }
    }

    /// Keeps the local start for a while, or a follower that begins at the tiered end could be below it again at once.
    /// A wait is followed by as long a time without one, so a follower that never arrives cannot fill the disk.
    pub(crate) fn begin_wait_for_follower(&mut self, now_ms: i64) {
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
    pub(crate) fn has_lost_marker(&self, log: &PartitionLog, producer: ProducerId) -> bool {
        let Some(entry) = self.entry.filter(|entry| entry.stored.is_some_and(|it| it.state.is_some())) else {
            return false;
        };
        let start = log.producer_state(producer).and_then(|known| known.transaction_start);
        !self.follows_source && start.is_some_and(|start| start < entry.end())
    }

    /// Returns the entry, if clients can read from its start on without a gap.
    pub(crate) fn readable(&self, log: &PartitionLog) -> Option<TieredPartition> {
        self.entry.filter(|entry| entry.has_records() && log.log_start() <= entry.end())
    }

    /// Returns the log start that clients see.
    pub(crate) fn log_start(&self, log: &PartitionLog) -> Offset {
        self.readable(log).map_or(log.log_start().max(self.obsolete_end()), |entry| entry.start)
    }

    /// Returns the offset from which the disk may be read.
    pub(crate) fn local_start(&self, log: &PartitionLog) -> Offset {
        log.log_start().max(self.obsolete_end())
    }

    /// Returns the offset below which retention or a client has deleted the records.
    pub(crate) fn deleted_end(&self) -> Offset {
        self.entry.map_or(Offset::ZERO, |entry| entry.start)
    }

    /// Returns the offset below which the disk's records are deleted, or compacted in the bucket.
    pub(crate) fn obsolete_end(&self) -> Offset {
        let Some(entry) = self.entry else { return Offset::ZERO };
        // When the tiering ends, the disks' records count again.
        let stored = entry.stored.filter(|_| self.ending.is_none());
        stored.map_or(entry.start, |stored| entry.start.max(stored.compaction.clean_end))
    }

    /// Returns the offset at which the next upload begins.
    pub(crate) fn covered_end(&self) -> Offset {
        self.entry.map_or(Offset::ZERO, |entry| entry.covered_end())
    }

    /// Returns the offset behind the last uploaded record.
    pub(crate) fn tiered_end(&self) -> Offset {
        self.entry.map_or(Offset::ZERO, |entry| entry.end())
    }
}

/// Returns the log start that clients see, of a tiered partition or any other.
pub(crate) fn visible_start(tier: &Option<Box<TierState>>, log: &PartitionLog, high_watermark: Offset) -> Offset {
    tier.as_ref().map_or(log.log_start(), |tier| tier.log_start(log).min(high_watermark))
}

/// Returns the offset below which no fork has given the offsets of this log to other records.
pub(crate) fn common_end(
    image: &Image,
    partition: TopicPartition,
    LocalCopy { log, role, .. }: LocalCopy<'_>,
) -> Offset {
    let offset = log.log_end();
    if !role.is_unclean_since(log) {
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
