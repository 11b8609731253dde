//! The leader's decisions for one partition in one leader epoch. They are pure: events go in, effects come out.
//!
//! ```text
//! append, flush, follower's fetch ─→ high watermark = min over maximal ISR, while the committed ISR is large enough
//! follower's fetch, tick          ─→ ISR proposal (one under way)   image ─→ committed ISR
//! ```
//!
//! `membership` decides which followers join and leave the ISR, and `pace` whether producers are too fast. `deletions`
//! keeps tombstones of compacted topics until every replica has heard of them. `timing` measures the followers' delays,
//! and `approach` helps a follower with a long delay into the ISR.

use self::backlog::Backlog;
use self::high_watermark::lowest;
use self::isr::{Peers, PendingProposal, Progress, ProposalOutcome, ProposalStage};
use crate::view::{FollowerView, LeaderView};
use highwater_ids::*;
use highwater_metadata::command::IsrProposal;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_platform::bugs::{self, Bug};
use std::time::{Duration, Instant};

pub(super) mod ack_timer;
mod approach;
mod backlog;
mod deletions;
mod high_watermark;
pub(super) mod isr;
mod membership;
pub(super) mod pace;
#[cfg(test)]
mod tests;
pub(super) mod timing;

/// Pause after a refused proposal, so that the leader does not propose again at each fetch.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);
/// After this time a follower's fetches count, although it still reports a log start below the leader's.
const OLD_START_PATIENCE: Duration = Duration::from_secs(3);

/// Actions that the caller must perform.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Effects {
    /// The new high watermark, if it rose.
    pub high_watermark: Option<Offset>,
    /// A follower's log start differs from the one in its last fetch.
    pub follower_start: bool,
    pub propose: Option<IsrProposal>,
    /// The ISR is below its minimum, so all replies that wait for the high watermark must fail.
    pub fail_parked: bool,
}

/// Where a log ends: all of it, and the part that counts for the high watermark (synced, or all in page-cache topics).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ends {
    pub log: Offset,
    pub counted: Offset,
}

/// A follower's fetch that agrees with the leader's log.
#[derive(Clone, Copy, Debug)]
pub(super) struct FollowerFetch {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    /// Its durable end.
    pub end: Offset,
    pub log_start: Offset,
    /// Its log is compacted up to this offset.
    pub clean_end: Offset,
}

/// Invariants: `high_watermark` never goes down. It rises only while the committed ISR has its minimum, and only to an
/// offset that the whole maximal ISR (committed ∪ pending additions) holds. `me` ∈ `isr`.
pub(super) struct LeaderState {
    id: TopicPartition,
    me: BrokerId,
    epoch: LeaderEpoch,
    /// The log's end when this epoch began.
    epoch_start: Offset,
    partition_epoch: PartitionEpoch,
    isr: Vec<BrokerId>,
    /// The other replicas.
    others: Vec<Progress>,
    /// The topic's minimum, already limited to the number of replicas.
    min_isr: usize,
    ends: Ends,
    high_watermark: Offset,
    backlog: Backlog,
    pending: Option<PendingProposal>,
    /// The bytes that were appended since the timings were last taken.
    untaken_bytes: u64,
    /// A follower lags or is slow, and stays in the ISR only because it is needed. The next tick must look again.
    has_needed_laggard: bool,
    not_before: Option<Instant>,
    lag_max: Duration,
}

/// The facts with which a leader epoch begins.
pub(super) struct LeadershipStart<'a> {
    pub id: TopicPartition,
    pub me: BrokerId,
    pub image: &'a PartitionImage,
    pub min_isr: usize,
    pub ends: Ends,
    /// The high watermark that this node knew before.
    pub high_watermark: Offset,
    pub lag_max: Duration,
}

impl LeaderState {
    pub(crate) fn begin(start: LeadershipStart<'_>, now: Instant) -> (LeaderState, Effects) {
        let LeadershipStart { id, me, image, min_isr, ends, high_watermark, lag_max } = start;
        assert!(high_watermark <= ends.log, "a new leader has all records below its high watermark");
        let mut state = LeaderState {
            id,
            me,
            epoch: image.leader_epoch,
            epoch_start: ends.log,
            partition_epoch: image.partition_epoch,
            isr: image.isr.clone(),
            others: Vec::new(),
            min_isr,
            ends,
            high_watermark,
            backlog: Backlog::new(ends.log, now),
            pending: None,
            untaken_bytes: 0,
            has_needed_laggard: false,
            not_before: None,
            lag_max,
        };
        state.set_replicas(&image.replicas, now);
        let effects = state.advance();
        (state, effects)
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub(crate) fn view(&self) -> LeaderView {
        let follower = |p: &Progress| FollowerView {
            broker: p.broker,
            broker_epoch: p.broker_epoch,
            log_start: p.log_start,
            end: p.end,
        };
        LeaderView {
            partition_epoch: self.partition_epoch,
            isr: self.isr.clone(),
            min_isr: self.min_isr,
            additions: self.additions().copied().collect(),
            followers: self.others.iter().map(follower).collect(),
        }
    }

    pub(crate) fn is_in_isr(&self, broker: BrokerId) -> bool {
        self.isr.contains(&broker)
    }

    /// The other replicas, in replica order.
    pub(crate) fn followers(&self) -> impl Iterator<Item = &Progress> {
        self.others.iter()
    }

    /// Returns how many records a follower lacks. Before its first fetch only those of this epoch are known.
    pub(crate) fn lag_records(&self, follower: &Progress, log_end: Offset) -> u64 {
        u64::try_from(log_end.0 - follower.end.unwrap_or(self.epoch_start).0).unwrap_or(0)
    }

    /// Returns the age of the oldest record that a follower lacks. It is zero outside the ISR, because the backlog
    /// forgets the records of such followers.
    pub(crate) fn lag_time(&self, follower: &Progress, now: Instant) -> Duration {
        let is_known = follower.end.is_some() && self.is_in_isr(follower.broker);
        if is_known { follower.slowness(&self.backlog, None, now).lag } else { Duration::ZERO }
    }

    pub(crate) fn is_under_replicated(&self) -> bool {
        self.isr.len() <= self.others.len()
    }

    /// Returns whether acks=all may be accepted. Pending members do not count.
    pub(crate) fn has_min_isr(&self) -> bool {
        self.isr.len() >= self.min_isr || bugs::is(Bug::FenceWithoutEpoch)
    }

    /// Returns whether the high watermark is known to be no lower than any earlier leader's (KIP-207).
    pub(crate) fn knows_high_watermark(&self) -> bool {
        self.high_watermark >= self.epoch_start
    }

    pub(crate) fn is_replica(&self, broker: BrokerId) -> bool {
        self.others.iter().any(|p| p.broker == broker)
    }

    /// Returns whether a tick may have work: a replica is behind or outside the ISR, or a proposal is under way.
    pub(crate) fn needs_tick(&self) -> bool {
        self.pending.is_some()
            || self.has_needed_laggard
            || self.others.iter().any(|p| p.end != Some(self.ends.log) || !self.isr.contains(&p.broker))
    }

    /// `bytes` is the size of the appended records.
    pub(crate) fn on_append(&mut self, ends: Ends, bytes: usize, now: Instant) -> Effects {
        assert!(ends.log >= self.ends.log, "an append does not shorten the leader's log");
        self.backlog.append(ends.log, bytes as u64, now);
        self.untaken_bytes += bytes as u64;
        // Before its first fetch a follower may not know this leader yet.
        self.others.iter_mut().filter(|p| p.end.is_some()).for_each(|p| p.timer.on_append(ends.log, now));
        self.on_own_ends(ends)
    }

    /// Called when a mirror's log has been emptied and begins at `start`. No replica needs a record below it.
    pub(crate) fn skip_to(&mut self, start: Offset, now: Instant) {
        assert!(start >= self.high_watermark, "a mirror skips only forward");
        self.ends = Ends { log: start, counted: start };
        self.high_watermark = start;
        self.backlog = Backlog::new(start, now);
    }

    /// Returns whether every replica that could be elected has reported the end of this log.
    pub(crate) fn is_end_everywhere(&self) -> bool {
        let has_end = |broker: &BrokerId| self.end_of(*broker) >= Some(self.ends.log);
        self.has_min_isr() && self.isr.iter().chain(self.additions()).all(has_end)
    }

    /// Called after a flush, and after a change of the log's configuration.
    pub(crate) fn on_own_ends(&mut self, ends: Ends) -> Effects {
        assert!(ends.counted <= ends.log, "only records in the log count for the high watermark");
        let counted_more = ends.counted != self.ends.counted;
        self.ends = ends;
        if counted_more { self.advance() } else { Effects::default() }
    }

    /// Returns whether a follower's fetch counts as progress. `start` is this leader's log start. A follower that still
    /// has records deleted here must not join the ISR, because it could lead next and bring them back. The answer tells
    /// it the new log start, and its next fetch counts.
    pub(crate) fn counts(&mut self, fetch: &FollowerFetch, start: Offset, now: Instant) -> bool {
        let is_in_isr = self.is_in_isr(fetch.broker);
        let Some(progress) = self.others.iter_mut().find(|p| p.broker == fetch.broker) else { return true };
        if is_in_isr || fetch.log_start >= start {
            progress.starts_below_since = None;
            return true;
        }
        // A process that has just started has not heard of the new start yet.
        progress.starts_below_since.take_if(|(_, told_by)| *told_by != fetch.broker_epoch);
        let (since, _) = *progress.starts_below_since.get_or_insert((now, fetch.broker_epoch));
        now.saturating_duration_since(since) >= OLD_START_PATIENCE
    }

    pub(crate) fn on_follower_fetch(&mut self, fetch: FollowerFetch, now: Instant, peers: &dyn Peers) -> Effects {
        let (log_end, is_in_isr) = (self.ends.log, self.is_in_isr(fetch.broker));
        let Some(at) = self.others.iter().position(|p| p.broker == fetch.broker) else { return Effects::default() };
        let progress = &mut self.others[at];
        assert!(fetch.end <= log_end, "a fetch that counts begins within the leader's log");
        let start_before = progress.log_start;
        let delay = progress.on_fetch(fetch.broker_epoch, fetch.end, fetch.log_start, now);
        progress.clean_end = fetch.clean_end;
        progress.sample_catch_up(if is_in_isr { None } else { Some(log_end) }, now);
        let mut effects = self.advance();
        effects.follower_start = fetch.log_start != start_before;
        let may_join = !is_in_isr && !self.keeps_out(fetch.broker, now, peers);
        if may_join || peers.lacks_head(fetch.broker, fetch.log_start) {
            effects.propose = self.propose_isr(now, peers);
        }
        if let Some(delay) = delay.filter(|_| may_join) {
            self.approach(at, delay, now, peers);
        }
        effects
    }

    /// A newer image of this partition in the same leader epoch.
    pub(crate) fn on_image_change(&mut self, image: &PartitionImage, min_isr: usize, now: Instant) -> Effects {
        assert_eq!(image.leader_epoch, self.epoch, "a new leader epoch needs a new leader state");
        if image.partition_epoch > self.partition_epoch {
            self.partition_epoch = image.partition_epoch;
            self.isr.clone_from(&image.isr);
            self.set_replicas(&image.replicas, now);
            // A proposal under an older partition epoch is either committed and visible in this image, or can never be
            // committed.
            self.pending = None;
        }
        self.min_isr = min_isr;
        let mut effects = self.advance();
        effects.fail_parked = !self.has_min_isr();
        effects
    }

    pub(crate) fn on_tick(&mut self, now: Instant, peers: &dyn Peers) -> Effects {
        let propose = match &mut self.pending {
            Some(pending) if pending.stage == ProposalStage::Again => {
                pending.stage = ProposalStage::InFlight;
                Some(pending.proposal.clone())
            }
            Some(_) => None,
            None => self.propose_isr(now, peers),
        };
        match self.end_vain_waits(now) || bugs::is(Bug::FenceWithoutEpoch) {
            true => Effects { propose, ..self.advance() },
            false => Effects { propose, ..Effects::default() },
        }
    }

    /// Handles the controller's answer to the proposal made under `partition_epoch`.
    pub(crate) fn on_proposal_outcome(
        &mut self,
        partition_epoch: PartitionEpoch,
        outcome: ProposalOutcome,
        now: Instant,
    ) -> Effects {
        let Some(pending) = &mut self.pending else { return Effects::default() };
        if pending.proposal.partition_epoch != partition_epoch || pending.stage != ProposalStage::InFlight {
            return Effects::default();
        }
        match outcome {
            ProposalOutcome::Accepted | ProposalOutcome::Stale => pending.stage = ProposalStage::AwaitingImage,
            ProposalOutcome::Unknown => {
                pending.unknown = true;
                pending.stage = ProposalStage::Again;
            }
            // An earlier attempt may still be committed. A proposal without the additions moves the partition epoch,
            // and then that attempt must fail. Until the image shows this, the additions count.
            ProposalOutcome::Refused if pending.unknown => {
                pending.stage = ProposalStage::Again;
                let stands = &self.isr;
                pending.proposal.isr.retain(|(broker, _)| stands.contains(broker));
            }
            ProposalOutcome::Refused => {
                self.pending = None;
                self.not_before = Some(now + REFUSED_PAUSE);
                return self.advance();
            }
        }
        Effects::default()
    }

    fn set_replicas(&mut self, replicas: &[BrokerId], now: Instant) {
        let (me, mut known) = (self.me, std::mem::take(&mut self.others));
        self.others = replicas
            .iter()
            .filter(|broker| **broker != me)
            .map(|broker| match known.iter().position(|p| p.broker == *broker) {
                Some(at) => known.swap_remove(at),
                None => Progress::new(*broker, now),
            })
            .collect();
    }

    fn end_of(&self, broker: BrokerId) -> Option<Offset> {
        if broker == self.me {
            return Some(self.ends.counted);
        }
        self.others.iter().find(|p| p.broker == broker)?.end
    }

    fn additions(&self) -> impl Iterator<Item = &BrokerId> {
        self.pending.iter().flat_map(|pending| &pending.additions)
    }

    /// Returns whether the broker belongs to the maximal ISR.
    fn is_waited_for(&self, broker: BrokerId) -> bool {
        self.isr.contains(&broker) || self.additions().any(|added| *added == broker)
    }

    fn advance(&mut self) -> Effects {
        let mut effects = Effects::default();
        if !self.has_min_isr() {
            return effects;
        }
        let maximal_isr = || self.isr.iter().chain(self.additions());
        let held = lowest(maximal_isr().map(|broker| self.end_of(*broker)).chain(self.awaited_ends()));
        if let Some(held) = held.filter(|held| *held > self.high_watermark) {
            assert!(
                maximal_isr().all(|broker| self.end_of(*broker) >= Some(held)),
                "the whole maximal ISR has all records below the high watermark"
            );
            assert!(held <= self.ends.counted, "the leader has stored all records below the high watermark");
            self.high_watermark = held;
            self.backlog.forget_below(held);
            effects.high_watermark = Some(held);
        }
        effects
    }
}
