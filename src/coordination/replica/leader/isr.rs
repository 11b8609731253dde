//! A leader's knowledge of each other replica, and its ISR proposal under way.

use super::ack_timer::AckTimer;
use super::backlog::{Backlog, Missing};
use highwater_ids::*;
use highwater_metadata::command::IsrProposal;
use std::time::{Duration, Instant};

/// A follower outside the ISR is compared with the producers over this time.
const SAMPLE_TIME: Duration = Duration::from_secs(10);
/// The shortest time over which they are compared.
const SAMPLE_TIME_MIN: Duration = Duration::from_secs(2);

/// The brokers as this node's image and its fetch handler know them.
pub(crate) trait Peers {
    /// The epoch of a broker's registration.
    fn registered(&self, broker: BrokerId) -> Option<BrokerEpoch>;
    /// The same for a broker that may join an ISR: it is neither fenced nor shutting down.
    fn active(&self, broker: BrokerId) -> Option<BrokerEpoch>;
    /// When the broker's newest fetch came, for any partition. Fetch sessions do not mention unchanged partitions.
    fn last_seen(&self, broker: BrokerId) -> Option<Instant>;
    /// Whether the controller has found the broker slow. A replica that a move adds never is, so that the move can end.
    fn is_slow(&self, broker: BrokerId) -> bool;
    /// Whether the broker is neither fenced, shutting down nor drained.
    fn will_stay(&self, broker: BrokerId) -> bool;
    /// Whether this leader throttles the broker's replica.
    fn is_throttled(&self, _broker: BrokerId) -> bool {
        false
    }
    /// Whether the broker could complete a move by joining, and so delete the last good copy of older records.
    fn would_drop_last_copy(&self, _broker: BrokerId) -> bool {
        false
    }
    /// Whether a broker whose log begins at `log_start` lacks records that it has left to a bucket which is gone.
    fn lacks_head(&self, _broker: BrokerId, _log_start: Offset) -> bool {
        false
    }
}

/// One follower, as its fetches in this leader epoch show it.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    pub broker: BrokerId,
    /// The broker epoch of the newest fetch.
    pub broker_epoch: Option<BrokerEpoch>,
    /// The follower's durable end, which is its fetch offset. `None` before the first fetch in this leader epoch that
    /// agrees with the leader's log.
    pub end: Option<Offset>,
    pub log_start: Offset,
    /// The follower's log is compacted up to this offset, as far as this leader was told.
    pub clean_end: Offset,
    /// When the newest fetch came. Before the first one: when leadership began.
    pub fetched_at: Instant,
    /// When `end` last rose.
    advanced_at: Instant,
    /// When the follower's time to keep up began: with the leadership, or when it was let into the ISR. Earlier delays
    /// are not held against it.
    judged_from: Instant,
    /// Only outside the ISR.
    catch_up_sample: Option<CatchUpSample>,
    /// Only outside the ISR: since when its log start is below the leader's, and the registration that has told so.
    pub starts_below_since: Option<(Instant, BrokerEpoch)>,
    pub timer: AckTimer,
    pub approach: Approach,
    /// The follower's present process has left the ISR because it lagged, and has not joined again.
    pub has_left_for_lag: bool,
}

/// How near a follower outside the ISR is to joining it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Approach {
    #[default]
    Behind,
    /// The follower keeps up. The high watermark may wait for it from this time on.
    Trailing {
        due: Instant,
    },
    Awaited {
        until: Instant,
    },
}

/// The ends of a follower's log and of the leader's log at one moment, to tell later whether the follower catches up.
#[derive(Clone, Copy, Debug)]
struct CatchUpSample {
    began: Instant,
    end: Offset,
    log_end: Offset,
    /// Whether producers outran the follower before.
    was_outrun: bool,
}

/// How badly a follower keeps up, as a reason to leave the ISR. The worst value is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slowness {
    /// How long the follower has been silent, or has not advanced although there were records to fetch.
    pub standstill: Duration,
    /// The age of the oldest record that the follower lacks.
    pub lag: Duration,
}

impl Progress {
    pub(crate) fn new(broker: BrokerId, now: Instant) -> Progress {
        Progress {
            broker,
            broker_epoch: None,
            end: None,
            log_start: Offset::ZERO,
            clean_end: Offset::ZERO,
            fetched_at: now,
            advanced_at: now,
            judged_from: now,
            catch_up_sample: None,
            starts_below_since: None,
            timer: AckTimer::default(),
            approach: Approach::default(),
            has_left_for_lag: false,
        }
    }

    /// Returns the delay of the timed append, if this fetch acknowledges it.
    pub(crate) fn on_fetch(
        &mut self,
        epoch: BrokerEpoch,
        end: Offset,
        log_start: Offset,
        now: Instant,
    ) -> Option<Duration> {
        if self.broker_epoch != Some(epoch) {
            (self.timer, self.has_left_for_lag) = (AckTimer::default(), false);
        }
        let mut delay = None;
        if self.end != Some(end) {
            self.advanced_at = now;
            delay = self.end.and_then(|_| self.timer.on_advance(end, now));
        }
        self.broker_epoch = Some(epoch);
        self.end = Some(end);
        self.log_start = log_start;
        self.fetched_at = now;
        delay
    }

    /// Notes from time to time where the follower's log and the leader's log end. `log_end` is `None` for a follower in
    /// the ISR, which is not compared with the producers.
    pub(crate) fn sample_catch_up(&mut self, log_end: Option<Offset>, now: Instant) {
        let (Some(log_end), Some(end)) = (log_end, self.end) else {
            self.catch_up_sample = None;
            return;
        };
        let is_current = |old: &CatchUpSample| old.end <= end && now.saturating_duration_since(old.began) < SAMPLE_TIME;
        if !self.catch_up_sample.as_ref().is_some_and(is_current) {
            let was_outrun = self.is_outrun(log_end, now);
            self.catch_up_sample = Some(CatchUpSample { began: now, end, log_end, was_outrun });
        }
    }

    /// Returns whether producers append more than half as many records as the follower fetches. The follower would then
    /// take long to catch up, or never would.
    pub(crate) fn is_outrun(&self, log_end: Offset, now: Instant) -> bool {
        let (Some(catch_up_sample), Some(end)) = (&self.catch_up_sample, self.end) else { return false };
        if now.saturating_duration_since(catch_up_sample.began) < SAMPLE_TIME_MIN {
            return catch_up_sample.was_outrun;
        }
        2 * (log_end - catch_up_sample.log_end) > end - catch_up_sample.end
    }

    /// Starts the follower's time to keep up now, because it was let into the ISR a moment ago.
    pub(crate) fn start_grace_time(&mut self, now: Instant) {
        self.judged_from = self.judged_from.max(now);
        (self.timer, self.approach, self.has_left_for_lag) = (AckTimer::default(), Approach::default(), false);
    }

    /// Returns how long the follower has been silent. `seen` is when its broker last fetched any partition.
    pub(crate) fn silence(&self, seen: Option<Instant>, now: Instant) -> Duration {
        let newest = seen.map_or(self.fetched_at, |seen| seen.max(self.fetched_at));
        now.saturating_duration_since(newest)
    }

    /// Returns the records that the follower lacks, and since when they count against it. Before the follower's first
    /// fetch, these are all records that the backlog remembers.
    pub(crate) fn missing(&self, backlog: &Backlog) -> Option<Missing> {
        match self.end {
            Some(end) => {
                let missing = backlog.missing_from(end)?;
                Some(Missing { since: missing.since.max(self.judged_from), ..missing })
            }
            None => Some(Missing { bytes: backlog.bytes(), since: self.judged_from }),
        }
    }

    pub(crate) fn slowness(&self, backlog: &Backlog, seen: Option<Instant>, now: Instant) -> Slowness {
        let silence = self.silence(seen, now);
        let Some(missing) = self.missing(backlog) else {
            return Slowness { standstill: silence, lag: Duration::ZERO };
        };
        let standstill = now.saturating_duration_since(missing.since.max(self.advanced_at));
        Slowness { standstill: standstill.max(silence), lag: now.saturating_duration_since(missing.since) }
    }
}

/// How the controller answered a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProposalOutcome {
    /// Committed; the image will show it.
    Accepted,
    /// An epoch was out of date. This node's image is behind, and will show a newer one.
    Stale,
    Refused,
    /// There was no answer. The proposal may be committed, now or later.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProposalStage {
    InFlight,
    /// Answered. The proposal ends when the image shows its outcome.
    AwaitingImage,
    /// To be sent again.
    Again,
}

/// A proposal whose outcome the image has not shown yet. Invariant: until then `additions` count for the high
/// watermark.
#[derive(Clone, Debug)]
pub(crate) struct PendingProposal {
    pub proposal: IsrProposal,
    pub additions: Vec<BrokerId>,
    pub stage: ProposalStage,
    /// One attempt got no answer. A later refusal says nothing about that attempt.
    pub unknown: bool,
}
