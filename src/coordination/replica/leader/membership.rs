//! Decides which followers join the ISR and which leave it.

use super::LeaderState;
use super::isr::{Peers, PendingProposal, Progress, ProposalStage, Slowness};
use super::pace::{AHEAD_BYTES_MAX, NEEDED_PATIENCE};
use highwater_ids::*;
use highwater_metadata::command::IsrProposal;
use highwater_platform::bugs::{self, Bug};
use std::time::Instant;

/// A slow broker is kept out only of an ISR with this many other members, whatever the topic's minimum is.
const SOUND_MEMBERS_MIN: usize = 2;

impl LeaderState {
    pub(super) fn propose_isr(&mut self, now: Instant, peers: &dyn Peers) -> Option<IsrProposal> {
        if self.pending.is_some() || self.not_before.is_some_and(|time| now < time) {
            return None;
        }
        let is_outside = |p: &&Progress| !self.isr.contains(&p.broker);
        let joining = self.others.iter().filter(is_outside).filter(|p| self.may_join(p, now, peers));
        let additions: Vec<BrokerId> = joining.map(|p| p.broker).collect();
        let leaving = self.leaving(additions.len(), now, peers);
        if additions.is_empty() && leaving.is_empty() {
            return None;
        }
        let mut isr = Vec::with_capacity(self.others.len() + 1);
        isr.push((self.me, peers.registered(self.me)?));
        for follower in &self.others {
            let stays = self.isr.contains(&follower.broker) && !leaving.contains(&follower.broker);
            if stays || additions.contains(&follower.broker) {
                let epoch = follower.broker_epoch.or_else(|| peers.registered(follower.broker))?;
                isr.push((follower.broker, epoch));
            }
        }
        for follower in self.others.iter_mut().filter(|p| additions.contains(&p.broker)) {
            follower.start_grace_time(now);
        }
        assert!(isr.len() + leaving.len() == self.isr.len() + additions.len(), "a proposal drops only slow followers");
        let proposal =
            IsrProposal { partition: self.id, leader_epoch: self.epoch, partition_epoch: self.partition_epoch, isr };
        if bugs::is(Bug::FenceWithoutEpoch) {
            self.isr.retain(|broker| proposal.isr.iter().any(|(member, _)| member == broker));
        }
        self.pending = Some(PendingProposal {
            proposal: proposal.clone(),
            additions,
            stage: ProposalStage::InFlight,
            unknown: false,
        });
        Some(proposal)
    }

    /// Rule 3: a follower may join once its durable end has reached the high watermark and this epoch's start. It must
    /// have reported that end in this leader epoch and under its current broker epoch.
    ///
    /// While the ISR is below its minimum the high watermark stands still, and the log may grow far beyond it. The
    /// follower must fetch most of that first, or it would hold up the producers.
    fn may_join(&self, follower: &Progress, now: Instant, peers: &dyn Peers) -> bool {
        let least = self.high_watermark.max(self.epoch_start).max(self.backlog.start());
        follower.end.is_some_and(|end| end >= least) && self.is_fit_to_join(follower, now, peers)
    }

    /// Checks the conditions for joining, apart from the follower's end.
    pub(super) fn is_fit_to_join(&self, follower: &Progress, now: Instant, peers: &dyn Peers) -> bool {
        !self.keeps_out(follower.broker, now, peers)
            && follower.missing(&self.backlog).is_none_or(|missing| missing.bytes <= AHEAD_BYTES_MAX)
            && follower.broker_epoch.is_some()
            && follower.broker_epoch == peers.active(follower.broker)
            && follower.silence(peers.last_seen(follower.broker), now) <= self.lag_max
            && !peers.would_drop_last_copy(follower.broker)
            && !(self.has_min_isr() && peers.lacks_head(follower.broker, follower.log_start))
    }

    /// Rule 24: returns whether the broker is slow, and the ISR can spare it. Members that are slow too, that lag, or
    /// that may stop soon do not stand in for it.
    pub(super) fn keeps_out(&self, broker: BrokerId, now: Instant, peers: &dyn Peers) -> bool {
        if !peers.is_slow(broker) {
            return false;
        }
        let lags = |p: &Progress| p.slowness(&self.backlog, Some(now), now).lag > self.lag_max;
        let is_sound = |member: &&BrokerId| {
            peers.will_stay(**member)
                && !peers.is_slow(**member)
                && !self.others.iter().any(|p| p.broker == **member && lags(p))
        };
        self.isr.iter().filter(is_sound).count() >= self.min_isr.max(SOUND_MEMBERS_MIN)
            || bugs::is(Bug::EvictNeededFollower)
    }

    /// Chooses the followers that leave the ISR. Those that lag or are silent leave, the worst first, as long as the
    /// ISR keeps its minimum. A follower that is needed for the minimum leaves only after a long standstill. Slow
    /// brokers leave if the ISR can spare them.
    fn leaving(&mut self, joining: usize, now: Instant, peers: &dyn Peers) -> Vec<BrokerId> {
        let members = self.others.iter().filter(|p| self.isr.contains(&p.broker));
        let mut slow: Vec<(Slowness, BrokerId)> = members
            .map(|p| (p.slowness(&self.backlog, peers.last_seen(p.broker), now), p.broker))
            .filter(|(slowness, _)| slowness.standstill.max(slowness.lag) > self.lag_max)
            .collect();
        slow.sort_unstable_by(|a, b| b.cmp(a));
        let spare = (self.isr.len() + joining).saturating_sub(self.min_isr);
        let leaves = |(at, (slowness, _)): &(usize, (Slowness, BrokerId))| {
            *at < spare || slowness.standstill > self.lag_max * NEEDED_PATIENCE
        };
        let count = slow.len();
        let mut leaving: Vec<_> = slow.into_iter().enumerate().filter(leaves).map(|(_, (_, broker))| broker).collect();
        self.has_needed_laggard = leaving.len() < count;
        self.others.iter_mut().for_each(|p| p.has_left_for_lag |= leaving.contains(&p.broker));
        // A follower without the oldest records must not lead next. It stays only if producers need it.
        for follower in self.others.iter().filter(|p| self.isr.contains(&p.broker)) {
            if leaving.len() < spare
                && !leaving.contains(&follower.broker)
                && peers.lacks_head(follower.broker, follower.log_start)
            {
                leaving.push(follower.broker);
            }
        }
        // A slow broker waits for the next proposal if others leave, because those may have counted as sound.
        let slow = self.isr.iter().copied().filter(|broker| *broker != self.me && peers.is_slow(*broker));
        self.has_needed_laggard |= self.others.len() >= self.min_isr.max(SOUND_MEMBERS_MIN) && slow.clone().count() > 0;
        if leaving.is_empty() {
            leaving.extend(slow.filter(|broker| self.keeps_out(*broker, now, peers)));
        }
        leaving
    }
}
