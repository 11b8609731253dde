//! Gathers the records of a fetch without holding up other requests.
//!
//! ```text
//! read what memory has ─→ patience: wait? ─no→ respond
//!        ↑                   └─yes→ the disk's records, a mark of the watcher, or the end of the time ─┐
//!        └─────────────────────────────────────────────────────────────────────────────────────────────┘
//! ```

use super::patience::{HIGH_WATERMARK_LINGER, Patience, Wait};
use super::reading::{Fetcher, Reading};
use super::round::{FetchRound, FetchRules};
use super::session::{DiskReadOutcome, Session};
use crate::context::RequestContext;
use crate::disk_reads::NoResult;
use crate::memory::{LITTLE_BYTES_MAX, PARKED_CHECK_INTERVAL, TURN, has_slack, is_short, shortage};
use highwater_budget::Lease;
use highwater_platform::clock;
use highwater_replica::watcher::Watcher;
use std::future::pending;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// Gathers the records of one fetch. It reads, and waits while there is not enough.
pub(super) struct Gathering<'a> {
    pub context: &'a RequestContext,
    pub fetcher: Fetcher,
    pub rules: FetchRules,
    /// The rack of a consumer that is to read from the nearest replica.
    pub rack: Option<String>,
    pub deadline: Instant,
    /// Whether the session outlasts this fetch.
    pub is_session_kept: bool,
}

/// The event that ends a wait.
enum Wakeup {
    Loaded(Result<DiskReadOutcome, NoResult>),
    Marked,
    TimeUp,
}

impl Gathering<'_> {
    /// Returns the records, and a lease for their bytes. Adds to `waited` the time in which the
    /// fetch waited on purpose, and not for the disk.
    pub(crate) async fn run(&self, session: &mut Session, waited: &mut Duration) -> (FetchRound, Lease) {
        let (services, rules) = (&self.context.services, self.rules);
        let (pools, has_fetched_little) = (self.context.pools(), &self.context.throttle.has_fetched_little);
        let mut round = FetchRound::new(rules);
        let mut held = self.lease(&mut round).await;
        let mut reading = Reading::new(self.context, self.fetcher, rules.read_committed, self.rack.as_deref());
        if self.is_session_kept && session.watcher.is_none() {
            self.subscribe(session);
        }
        // Take the marks before the read: a change after it sets a new mark.
        session.take_marks();
        let hot = session.hot();
        reading.read(&mut round, session, &hot).await;
        drop_needless_read(&round, session);

        let begun = Instant::now();
        let bucket_wait =
            services.local_partitions.transfers().map(|transfers| transfers.bucket.config().fetch_max_wait);
        let mut patience = Patience::new(rules, begun..self.deadline, self.is_session_kept, bucket_wait);
        loop {
            held.resize(round.bytes());
            let now = Instant::now();
            let Some(wait) = patience.next_wait(&round, session, now) else { break };
            match wait {
                Wait::Disk { token, limit, .. } => reading.begin_disk_read(session, token, limit),
                Wait::Records { .. } if session.watcher.is_none() => {
                    // A fetch outside of a session subscribes only when it must wait. It then reads again for changes
                    // in between.
                    self.subscribe(session);
                    held.resize(rules.max_bytes.max(round.bytes()));
                    reading.read(&mut round, session, &hot).await;
                    continue;
                }
                Wait::Records { .. } | Wait::Linger { .. } => {}
            }

            let wakeup = self.wait(wait, session, &round).await;
            *waited += if matches!(wait, Wait::Disk { .. }) { Duration::ZERO } else { now.elapsed() };

            match (wakeup, wait) {
                (Wakeup::Loaded(loaded), _) => reading.take_loaded(&mut round, session, loaded),
                (Wakeup::Marked, _) | (Wakeup::TimeUp, Wait::Linger { .. }) => {
                    if round.bytes() == 0 {
                        held = self.lease(&mut round).await;
                    } else if pools.is_of_brokers || !is_short(&pools.responses) {
                        held.resize(rules.max_bytes.max(round.bytes()));
                    } else {
                        break;
                    }
                    let marked = session.take_marks();
                    reading.read(&mut round, session, &marked).await;
                    patience.note_marks();
                }
                // The session's next fetch takes the records of a read that is under way.
                (Wakeup::TimeUp, _) => break,
            }
        }

        let behind = if rules.is_follower { 0 } else { round.bytes_behind() };
        if let Some(pause) = (behind > 0).then(|| services.state.catch_up.pause(behind, clock::now())).flatten() {
            let paused_at = Instant::now();
            if timeout_at(begun + pause, shortage(&pools.responses, TURN)).await.is_ok() {
                // The consumer waits for the rest of the time without its records.
                self.context.throttle.mute.raise_to(pause.saturating_sub(begun.elapsed()));
            }
            *waited += paused_at.elapsed();
        }
        has_fetched_little.store(round.bytes() <= LITTLE_BYTES_MAX && !round.is_cut_short(), Relaxed);
        (round, held)
    }

    /// Leases the memory for the next read of a round without records.
    async fn lease(&self, round: &mut FetchRound) -> Lease {
        let (pools, has_fetched_little) =
            (self.context.pools(), self.context.throttle.has_fetched_little.load(Relaxed));
        // A few large batches can take all slack for seconds. A consumer that keeps up does not wait for them.
        if has_fetched_little && !pools.is_of_brokers && !has_slack(&pools.responses) && !round.waits_for_bucket() {
            round.restrict(LITTLE_BYTES_MAX);
            return pools.responses.charge(LITTLE_BYTES_MAX);
        }
        // A download waits only briefly for its fetch.
        pools.lease_records(self.rules.max_bytes, has_fetched_little || round.waits_for_bucket()).await
    }

    async fn wait(&self, wait: Wait, session: &mut Session, round: &FetchRound) -> Wakeup {
        // A fetch that has enough waits for the disk only briefly. If it gave way, its cold partitions would starve.
        let is_brief = matches!(wait, Wait::Disk { .. }) && (round.bytes() == 0 || round.is_enough(session));
        let (pools, has_records) = (self.context.pools(), round.bytes() > 0);
        let must_give_way = async {
            if pools.is_of_brokers || is_brief {
                pending().await
            } else if has_records {
                shortage(&pools.responses, TURN).await;
            } else if wait.until() > Instant::now() + PARKED_CHECK_INTERVAL {
                shortage(&pools.handlers, PARKED_CHECK_INTERVAL).await;
            } else {
                pending().await
            }
        };
        let (pending_read, watcher) = (session.pending_read.as_mut(), session.watcher.as_deref());
        let loaded = async {
            match (wait, pending_read) {
                (Wait::Disk { .. }, Some(pending_read)) => (&mut pending_read.read).await,
                _ => pending().await,
            }
        };
        let marked = async {
            match (wait, watcher) {
                (Wait::Linger { .. }, Some(watcher)) => watcher.marked_hard().await,
                (Wait::Records { not_before, .. }, Some(watcher)) => {
                    reach(not_before).await;
                    self.changed(watcher).await;
                }
                (Wait::Disk { heeds_marks: true, .. }, Some(watcher)) => self.changed(watcher).await,
                _ => pending().await,
            }
        };
        tokio::select! {
            biased;
            loaded = loaded => Wakeup::Loaded(loaded),
            () = marked => Wakeup::Marked,
            () = reach(wait.until()) => Wakeup::TimeUp,
            () = must_give_way => Wakeup::TimeUp,
        }
    }

    /// Resolves once something changed that concerns this fetcher.
    async fn changed(&self, watcher: &Watcher) {
        if !self.rules.is_follower {
            return watcher.marked().await;
        }
        tokio::select! {
            () = watcher.marked_hard() => {}
            () = async { watcher.marked().await; sleep(HIGH_WATERMARK_LINGER).await } => {}
        }
    }

    fn subscribe(&self, session: &mut Session) {
        session.watcher = Some(if self.rules.is_follower { Watcher::new() } else { Watcher::of_consumer() });
    }
}

/// As `sleep_until`, but a time that has passed does not wait for the timer's next millisecond.
async fn reach(time: Instant) {
    if time > Instant::now() {
        sleep_until(time).await;
    }
}

/// Drops a read from the disk if the page cache has its records by now, or if the fetcher no longer wants them.
fn drop_needless_read(round: &FetchRound, session: &mut Session) {
    if let Some(one) = session.pending_read.take() {
        let is_wanted = session.entry(one.token).is_some_and(|entry| entry.position == one.position);
        session.pending_read = (is_wanted && round.is_on_disk(one.token)).then_some(one);
    }
}
