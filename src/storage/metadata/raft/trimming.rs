//! Decides when the Raft log gets a snapshot, and how far it is purged. openraft counts only entries, but one entry can
//! be large, or change every partition.
//!
//! ```text
//! purged │ covered: kept for followers that are a little behind │ newer: applied again at a start │
//!                                                           snapshot
//! ```

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Events between two snapshots.
const SNAPSHOT_EVENTS: u64 = 100_000;
/// The memory that the store needs for an entry, besides its bytes.
const ENTRY_OVERHEAD_BYTES: u64 = 100;
/// The log is calm after it has grown by less than [`CALM_BYTES`] in this time. A calm log keeps only that many bytes
/// behind its snapshot.
const CALM_WINDOW: Duration = Duration::from_secs(10);
const CALM_BYTES: u64 = 64 << 10;
/// Fewer bytes are not worth a snapshot of a calm log.
const CALM_SNAPSHOT_BYTES: u64 = 256 << 10;
/// openraft ignores the wish for a snapshot while it builds one.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The sizes of the applied entries that the log holds.
pub(crate) struct Trimming {
    /// The bytes between two snapshots of a small image.
    step_bytes_min: u64,
    kept_entries: usize,
    covered: EntrySizes,
    newer: EntrySizes,
    snapshot: Option<u64>,
    asked_at: Option<Instant>,
    window_began: Instant,
    window_bytes: u64,
    is_calm: bool,
    /// The most memory that the image took before the newest snapshot, and since.
    image_bytes_peaks: [u64; 2],
}

#[derive(Clone, Copy, Default)]
pub(crate) struct LogFacts {
    /// The last index that the snapshot covers.
    pub snapshot: Option<u64>,
    pub snapshot_bytes: u64,
    pub image_bytes: u64,
    /// A follower that responds lacks entries which the snapshot covers.
    pub is_follower_behind: bool,
}

#[derive(Debug)]
pub(crate) struct TrimPlan {
    pub wants_snapshot: bool,
    pub purge_to: Option<u64>,
    /// The bytes that the log holds after the purge.
    pub log_bytes: u64,
    /// Snapshots do not keep up, so the changes of clients must wait.
    pub is_overdue: bool,
    /// The log is calm and short, so copying it holds nobody up.
    pub may_rebuild: bool,
}

impl Trimming {
    pub(crate) fn new(step_bytes_min: u64, kept_entries: usize, now: Instant) -> Trimming {
        Trimming {
            step_bytes_min,
            kept_entries,
            covered: EntrySizes::default(),
            newer: EntrySizes::default(),
            snapshot: None,
            asked_at: None,
            window_began: now,
            window_bytes: 0,
            is_calm: false,
            image_bytes_peaks: [0; 2],
        }
    }

    pub(crate) fn note_applied(&mut self, index: u64, bytes: u64, events: u64) {
        let bytes = bytes + ENTRY_OVERHEAD_BYTES;
        self.newer.push(EntrySize { index, bytes, events });
        self.window_bytes += bytes;
    }

    pub(crate) fn plan(&mut self, facts: LogFacts, now: Instant) -> TrimPlan {
        self.follow(facts, now);
        // A large image takes long to write, so its snapshots are rarer.
        let step = self.step_bytes_min.max(facts.snapshot_bytes / 4);
        let kept_bytes = match (facts.is_follower_behind, self.is_calm) {
            (true, _) => 4 * step,
            (false, true) => CALM_BYTES,
            (false, false) => step / 2,
        };
        while self.covered.bytes > kept_bytes || self.covered.entries.len() > self.kept_entries {
            self.covered.pop_up_to(u64::MAX);
        }
        let has_shrunk =
            facts.snapshot_bytes >= CALM_SNAPSHOT_BYTES && facts.image_bytes < self.image_bytes_peaks[0] / 2;
        let due_bytes = match (self.is_calm, has_shrunk) {
            (true, true) => 1,
            (true, false) => CALM_SNAPSHOT_BYTES.max(facts.snapshot_bytes / 8),
            (false, _) => step,
        };
        let is_due = self.newer.bytes >= due_bytes || self.newer.events >= SNAPSHOT_EVENTS;
        let wants_snapshot = is_due && self.asked_at.is_none_or(|at| now >= at + ASK_AGAIN_AFTER);
        if wants_snapshot {
            self.asked_at = Some(now);
        }
        let log_bytes = self.covered.bytes + self.newer.bytes;
        TrimPlan {
            wants_snapshot,
            purge_to: facts.snapshot.and_then(|last| last.checked_sub(self.covered.entries.len() as u64)),
            log_bytes,
            is_overdue: self.newer.bytes >= 4 * step,
            may_rebuild: self.is_calm && log_bytes <= CALM_BYTES + CALM_SNAPSHOT_BYTES,
        }
    }

    fn follow(&mut self, facts: LogFacts, now: Instant) {
        self.image_bytes_peaks[1] = self.image_bytes_peaks[1].max(facts.image_bytes);
        if let Some(last) = facts.snapshot.filter(|_| facts.snapshot != self.snapshot) {
            (self.snapshot, self.asked_at) = (facts.snapshot, None);
            self.image_bytes_peaks = [self.image_bytes_peaks[1], facts.image_bytes];
            while let Some(entry) = self.newer.pop_up_to(last) {
                self.covered.push(entry);
            }
            // A snapshot from the leader replaces all entries that it covers.
            if self.covered.entries.back().is_some_and(|entry| entry.index != last) {
                self.covered = EntrySizes::default();
            }
        }
        let is_quiet = self.window_bytes < CALM_BYTES;
        if !is_quiet || now >= self.window_began + CALM_WINDOW {
            (self.is_calm, self.window_began, self.window_bytes) = (is_quiet, now, 0);
            if is_quiet {
                self.covered.entries.shrink_to_fit();
                self.newer.entries.shrink_to_fit();
            }
        }
    }
}

struct EntrySize {
    index: u64,
    bytes: u64,
    events: u64,
}

/// Entries in their order, with their sums.
#[derive(Default)]
struct EntrySizes {
    entries: VecDeque<EntrySize>,
    bytes: u64,
    events: u64,
}

impl EntrySizes {
    fn push(&mut self, entry: EntrySize) {
        self.bytes += entry.bytes;
        self.events += entry.events;
        self.entries.push_back(entry);
    }

    fn pop_up_to(&mut self, index: u64) -> Option<EntrySize> {
        let entry = self.entries.pop_front_if(|entry| entry.index <= index)?;
        self.bytes -= entry.bytes;
        self.events -= entry.events;
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    /// Returns a log of entries of 100 kB from index 1 on. It gets a snapshot after ten.
    fn log_of(count: u64, now: Instant) -> Trimming {
        let mut trimming = Trimming::new(1_000_000, 1_000, now);
        (1..=count).for_each(|index| trimming.note_applied(index, 100_000 - ENTRY_OVERHEAD_BYTES, 1));
        trimming
    }

    #[test]
    fn snapshots_and_purges_follow_bytes() {
        let (now, none) = (clock::now(), LogFacts::default());
        assert!(!log_of(9, now).plan(none, now).wants_snapshot);
        let mut log = log_of(50, now);
        let asks = [now, now, now + ASK_AGAIN_AFTER].map(|at| log.plan(none, at).wants_snapshot);
        assert_eq!(asks, [true, false, true]);
        assert!(log.plan(none, now).is_overdue);
        let taken = LogFacts { snapshot: Some(48), ..none };
        assert_eq!(log.plan(LogFacts { is_follower_behind: true, ..taken }, now).purge_to, Some(8));
        let plan = log.plan(taken, now);
        assert_eq!((plan.purge_to, plan.log_bytes, plan.is_overdue), (Some(43), 700_000, false));
        let installed = log.plan(LogFacts { snapshot: Some(90), ..none }, now);
        assert_eq!((installed.purge_to, installed.log_bytes), (Some(90), 0));
    }

    #[test]
    fn a_calm_log_gives_up_the_rest_of_a_burst_and_a_snapshot_of_dead_state() {
        let now = clock::now();
        let (mut log, later) = (log_of(9, now), now + CALM_WINDOW);
        assert_eq!([now, later].map(|at| log.plan(LogFacts::default(), at).wants_snapshot), [false, true]);
        let large =
            LogFacts { snapshot: Some(9), snapshot_bytes: 1 << 20, image_bytes: 2 << 20, is_follower_behind: false };
        log.note_applied(10, 50, 1);
        let plan = log.plan(large, later);
        assert_eq!((plan.purge_to, plan.may_rebuild, plan.wants_snapshot), (Some(9), true, false));
        assert!(log.plan(LogFacts { image_bytes: 1_000, ..large }, later).wants_snapshot);
    }
}
