//! The state behind a partition's lock, and the actions that a change of it leaves to be done.

use self::flushing::Flushing;
use self::integrity::{Integrity, Step};
use self::mirror::MirrorRules;
use self::parked::{Parked, ReplySender};
use self::refusals::Refusals;
use self::tier::{TierState, visible_start};
use crate::error::{LeaderHint, PartitionError};
use crate::gauges::GaugeFlags;
use crate::leader::{Effects, Ends, LeaderState};
use crate::request::{Acknowledged, ReadOutcome};
use crate::status::RoleSnapshot;
use crate::watcher::Change;
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_log::partition::reader::Chunk;
use highwater_metadata::command::IsrProposal;
use highwater_metadata::image::Image;
use highwater_platform::bugs::{self, Bug};
use highwater_wire::compaction::LeaderCompaction;
use std::ops::Range;
use std::time::Instant;

pub mod flushing;
pub mod integrity;
pub mod mirror;
pub mod parked;
pub mod refusals;
pub mod tier;

pub enum Role {
    Leader(Box<LeaderState>),
    /// Also the role of a replica whose partition has no leader, and of one that failed to become leader.
    Follower,
    /// Closed or deleted, for good.
    Stopped,
}

/// Invariants: `high_watermark` equals the leader's while this node leads; `log` is `None` only once the partition is
/// stopped.
pub struct PartitionState {
    pub log: Option<PartitionLog>,
    pub role: Role,
    pub leader: Option<BrokerId>,
    /// −1 until the first image is applied.
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub unclean_epoch: Option<LeaderEpoch>,
    pub high_watermark: Offset,
    /// Below this offset every replica is compacted, so no tombstone is needed there any more. Zero until a leader has
    /// heard from all of them.
    pub tombstones_needed_from: Offset,
    /// Whether this replica is in the committed ISR, as far as this node's image knows.
    pub in_sync: bool,
    pub durability: Durability,
    pub parked: Parked,
    pub gauge_flags: GaugeFlags,
    pub integrity: Integrity,
    pub flushing: Flushing,
    /// Whether the records that the leader sent last were refused as damaged.
    pub refused: bool,
    /// Where this follower's last fetch begins.
    pub fetch_offset: Offset,
    /// Kept across role changes: a producer's first batch may be refused just before this broker becomes leader, and
    /// its second accepted just after.
    pub refusals: Refusals,
    /// `None` unless the topic is tiered.
    pub tier: Option<Box<TierState>>,
    /// `None` unless the partition is or was a mirror.
    pub mirror: Option<Box<MirrorRules>>,
}

/// Actions that remain to be done once the lock is released, in the order in which `Partition::perform` does them.
#[derive(Default)]
pub struct PendingActions {
    /// The partition's share in the gauges before and after.
    pub gauge_change: Option<(GaugeFlags, GaugeFlags)>,
    /// Damage was noted, and the integrity task must report it.
    pub damaged: bool,
    /// The integrity task must check this range for damage.
    pub suspect: Option<Range<Offset>>,
    /// Replies whose records are committed.
    pub released: Vec<(ReplySender, Acknowledged)>,
    pub failed: Vec<(ReplySender, PartitionError)>,
    /// Watchers are told of this change and of the next three.
    pub epoch: bool,
    pub data: bool,
    pub high_watermark: bool,
    pub follower_start: bool,
    /// A read from the bucket has ended, so parked consumers ask again.
    pub from_bucket: bool,
    /// Records were appended as the leader, and count for the topic.
    pub appended: Option<AppendedRecords>,
    pub flush: bool,
    pub needs_tick: bool,
    /// The task of tiered storage must look at the partition.
    pub tier: bool,
    pub propose: Option<IsrProposal>,
}

#[derive(Clone, Copy)]
pub struct AppendedRecords {
    pub bytes: u64,
    pub records: u64,
    pub at_ms: i64,
}

impl PendingActions {
    pub fn changes(&self) -> [Option<Change>; 4] {
        [
            self.epoch.then_some(Change::Epoch),
            self.data.then_some(Change::Data),
            (self.high_watermark || self.from_bucket).then_some(Change::HighWatermark),
            self.follower_start.then_some(Change::FollowerStart),
        ]
    }
}

impl PartitionState {
    pub fn new(log: PartitionLog, known: Offset, durability: Durability) -> PartitionState {
        let high_watermark = known.min(log.log_end()).max(log.log_start());
        PartitionState {
            log: Some(log),
            role: Role::Follower,
            leader: None,
            leader_epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch(-1),
            unclean_epoch: None,
            high_watermark,
            tombstones_needed_from: Offset::ZERO,
            in_sync: false,
            durability,
            parked: Parked::default(),
            gauge_flags: GaugeFlags::default(),
            integrity: Integrity::default(),
            flushing: Flushing::default(),
            refused: false,
            fetch_offset: Offset::ZERO,
            refusals: Refusals::default(),
            tier: None,
            mirror: None,
        }
    }

    pub fn hint(&self) -> LeaderHint {
        LeaderHint { leader: self.leader, epoch: self.leader_epoch }
    }

    /// Whether only a link may write to this partition.
    pub fn is_read_only_mirror(&self) -> bool {
        self.mirror.as_ref().is_some_and(|rules| !rules.is_writable)
    }

    /// Turns the retention in the bucket off while the partition is a mirror, and on again afterwards.
    pub fn show_mirror_to_tier(&mut self) {
        let follows_source = self.is_read_only_mirror();
        self.tier.iter_mut().for_each(|tier| tier.follows_source = follows_source);
    }

    pub fn role_snapshot(&self) -> RoleSnapshot {
        match &self.role {
            Role::Leader(leader) => RoleSnapshot::Leading(leader.epoch()),
            Role::Follower => RoleSnapshot::Following { leader: self.leader, epoch: self.leader_epoch },
            Role::Stopped => RoleSnapshot::Stopped,
        }
    }

    /// Returns the log and the leader's state if this node leads and `given` is the current epoch. An epoch of −1 is
    /// not checked.
    pub fn leading(&self, given: LeaderEpoch) -> Result<(&PartitionLog, &LeaderState), PartitionError> {
        let log = self.log.as_ref().ok_or(PartitionError::NotHosted)?;
        if given != LeaderEpoch::NONE && !bugs::is(Bug::FenceWithoutEpoch) {
            if given < self.leader_epoch {
                return Err(PartitionError::FencedEpoch(self.hint()));
            }
            if given > self.leader_epoch {
                return Err(PartitionError::UnknownEpoch);
            }
        }
        match &self.role {
            Role::Leader(leader) => Ok((log, leader)),
            Role::Follower | Role::Stopped => Err(PartitionError::NotLeader(self.hint())),
        }
    }

    /// Returns the answer to a read, still without records.
    pub fn outcome(&self, log: &PartitionLog) -> ReadOutcome {
        let (start, end) = (log.log_start(), log.log_end());
        assert!(
            start <= self.high_watermark && self.high_watermark <= end,
            "log start {start} ≤ high watermark {} ≤ log end {end}",
            self.high_watermark
        );
        ReadOutcome {
            chunk: Chunk::default(),
            high_watermark: self.high_watermark,
            last_stable: log.last_stable(self.high_watermark),
            log_start: log.log_start(),
            diverging: None,
            preferred: None,
            held_until: None,
            compaction: LeaderCompaction::default(),
        }
    }

    /// As [`PartitionState::outcome`], with the log start that clients see. Followers get the local one.
    pub fn consumer_outcome(&self, log: &PartitionLog) -> ReadOutcome {
        ReadOutcome { log_start: visible_start(&self.tier, log, self.high_watermark), ..self.outcome(log) }
    }

    /// Takes a tiered partition's entry from an image.
    pub fn show_tier(&mut self, image: &Image, id: TopicPartition, actions: &mut PendingActions) {
        if let Some(tier) = &mut self.tier {
            tier.show(image, id);
            actions.tier = true;
            // A deletion of records may wait for the entry's start.
            actions.follower_start |= tier.is_trim_due;
        }
    }

    /// Returns where a read at `offset` must end, or an error if the record there is damaged.
    pub fn read_end(&self, log: &PartitionLog, offset: Offset, upper: Offset) -> Result<Offset, PartitionError> {
        match log.damage() {
            Some(damage) if damage.covers(offset) => {
                Err(PartitionError::Damaged { from: damage.from, to: damage.to, alone: self.integrity.alone })
            }
            Some(damage) if offset < damage.from && !damage.is_cut() => Ok(upper.min(damage.from)),
            _ => Ok(upper),
        }
    }

    /// Has a page-cache topic synced if it exceeds `flush.messages` or `flush.ms`. Returns whether the next tick must
    /// look again.
    pub fn keep_flush_limits(&self, now_ms: i64, actions: &mut PendingActions) -> bool {
        let Some(log) = self.log.as_ref().filter(|_| self.durability == Durability::PageCache) else { return false };
        actions.flush |= log.exceeds_flush_limits(now_ms);
        log.waits_for_flush_ms()
    }

    /// Applies the leader's decisions: a new high watermark releases the acks=all replies that wait for it.
    pub fn apply_effects(&mut self, effects: Effects, actions: &mut PendingActions) {
        if let Some(high_watermark) = effects.high_watermark {
            assert!(high_watermark >= self.high_watermark, "the high watermark of a leader never falls");
            self.high_watermark = high_watermark;
            actions.high_watermark = true;
            self.parked.release(high_watermark, &mut actions.released);
        }
        if effects.fail_parked {
            self.fail_parked(|| PartitionError::NotEnoughReplicasAfterAppend, actions);
        }
        actions.follower_start |= effects.follower_start;
        if effects.propose.is_some() {
            actions.propose = effects.propose;
        }
    }

    pub fn fail_parked(&mut self, error: impl Fn() -> PartitionError, actions: &mut PendingActions) {
        actions.failed.extend(self.parked.take_all().into_iter().map(|reply| (reply, error())));
    }

    /// Brings the partition's share in the gauges up to date. Called after each change of its role, ISR or damage.
    pub fn update_gauge_flags(&mut self, actions: &mut PendingActions) {
        let damaged = self.log.as_ref().is_some_and(|log| log.damage().is_some());
        let now = match &self.role {
            Role::Leader(leader) => GaugeFlags {
                leader: true,
                under_replicated: leader.is_under_replicated(),
                under_min_isr: !leader.has_min_isr(),
                damaged,
            },
            Role::Follower | Role::Stopped => GaugeFlags { damaged, ..GaugeFlags::default() },
        };
        let before = std::mem::replace(&mut self.gauge_flags, now);
        actions.gauge_change.get_or_insert((before, now)).1 = now;
    }

    /// Has the records from `offset` on checked for damage, unless the last check began a moment ago.
    pub fn suspect(&mut self, offset: Offset, now: Instant, actions: &mut PendingActions) {
        if self.integrity.admits_check(now) {
            actions.suspect = Some(offset..offset);
        }
    }

    /// Returns the next step for noted damage; `None` if there is no damage.
    pub fn damage_step(&self) -> Option<Step> {
        self.log.as_ref()?.damage()?;
        Some(self.integrity.step(self.leader_epoch))
    }

    /// Returns where the damage in the remaining log begins, if good batches may lie behind it. If a recovery has cut
    /// the damage off, there is nothing to fill.
    pub fn fill_start(&self) -> Option<Offset> {
        let log = self.log.as_ref()?;
        let damage = log.damage().filter(|damage| !damage.is_cut())?;
        let from = damage.from.max(log.log_start());
        (from < damage.to && from < log.log_end()).then_some(from)
    }

    /// Returns whether this replica follows in `epoch` and fetches only the damaged range.
    pub fn is_filling(&self, epoch: LeaderEpoch) -> bool {
        self.leader_epoch == epoch
            && matches!(self.role, Role::Follower)
            && self.damage_step() == Some(Step::Repair)
            && self.fill_start().is_some()
    }
}

/// Returns the end of the log, and the end of the part that counts for the high watermark.
pub fn ends_of(log: &PartitionLog, durability: Durability) -> Ends {
    let end = log.log_end();
    Ends { log: end, counted: if durability == Durability::Sync { log.durable_end().min(end) } else { end } }
}

/// Returns the leader epoch of the last record before `offset`; −1 if there is none.
pub fn epoch_before(log: &PartitionLog, offset: Offset) -> LeaderEpoch {
    let last = if offset > log.log_start() { log.epoch_at(Offset(offset.0 - 1)) } else { None };
    last.unwrap_or(LeaderEpoch::NONE)
}
