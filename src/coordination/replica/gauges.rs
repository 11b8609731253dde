//! Figures about the replicas of this node, for its metrics.

use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};

/// Counts of this node's replicas. Each partition adds its share.
#[derive(Debug, Default)]
pub struct Gauges {
    leaders: AtomicI64,
    under_replicated: AtomicI64,
    under_min_isr: AtomicI64,
    damaged: AtomicI64,
    damage_found: AtomicU64,
    scrubbed_bytes: AtomicU64,
    compaction_due: AtomicUsize,
    compactions: AtomicU64,
    compaction_failures: AtomicU64,
    compacted_bytes: AtomicU64,
}

/// The share of one partition in the gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct GaugeFlags {
    pub leader: bool,
    pub under_replicated: bool,
    pub under_min_isr: bool,
    pub damaged: bool,
}

impl Gauges {
    pub fn leaders(&self) -> i64 {
        self.leaders.load(Ordering::Relaxed)
    }
    /// Partitions led here that have a replica outside the ISR.
    pub fn under_replicated(&self) -> i64 {
        self.under_replicated.load(Ordering::Relaxed)
    }
    /// Partitions led here that refuse acks=all.
    pub fn under_min_isr(&self) -> i64 {
        self.under_min_isr.load(Ordering::Relaxed)
    }

    /// Copies here with damage that is not repaired yet.
    pub fn damaged(&self) -> i64 {
        self.damaged.load(Ordering::Relaxed)
    }

    /// How many times a copy here turned out to be damaged, since the process started.
    pub fn damage_found(&self) -> u64 {
        self.damage_found.load(Ordering::Relaxed)
    }

    /// Bytes read in search of damage since the process started.
    pub fn scrubbed_bytes(&self) -> u64 {
        self.scrubbed_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn scrubbed(&self, bytes: u64) {
        self.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Logs that waited for compaction when the node last looked.
    pub fn compaction_due(&self) -> usize {
        self.compaction_due.load(Ordering::Relaxed)
    }

    /// Passes of compaction that were finished since the process started.
    pub fn compactions(&self) -> u64 {
        self.compactions.load(Ordering::Relaxed)
    }

    /// Passes that met damage or a disk error since the process started.
    pub fn compaction_failures(&self) -> u64 {
        self.compaction_failures.load(Ordering::Relaxed)
    }

    /// Bytes that compaction has read and written since the process started.
    pub fn compacted_bytes(&self) -> u64 {
        self.compacted_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn set_compaction_due(&self, count: usize) {
        self.compaction_due.store(count, Ordering::Relaxed);
    }

    pub(super) fn compaction_ended(&self) {
        self.compactions.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn compaction_failed(&self) {
        self.compaction_failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn compacted(&self, bytes: u64) {
        self.compacted_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn change(&self, from: GaugeFlags, to: GaugeFlags) {
        let turn = |gauge: &AtomicI64, from: bool, to: bool| {
            if from != to {
                gauge.fetch_add(if to { 1 } else { -1 }, Ordering::Relaxed);
            }
        };
        turn(&self.leaders, from.leader, to.leader);
        turn(&self.under_replicated, from.under_replicated, to.under_replicated);
        turn(&self.under_min_isr, from.under_min_isr, to.under_min_isr);
        turn(&self.damaged, from.damaged, to.damaged);
        if to.damaged && !from.damaged {
            self.damage_found.fetch_add(1, Ordering::Relaxed);
        }
    }
}
