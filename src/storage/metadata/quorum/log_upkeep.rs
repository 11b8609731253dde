//! Carries out the plans of `raft/trimming`, and counts the log's memory.

use super::Core;
use crate::levels::Feature;
use crate::raft::contacts::CUT_OFF_AFTER;
use crate::raft::trimming::{LogFacts, Trimming};
use crate::raft::types::WatchReceiver;
use highwater_budget::{Share, pool};
use highwater_platform::clock;
use parking_lot::Mutex;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A rebuild holds appends up for several flushes. On a slower disk it waits until no entries come.
const REBUILD_FLUSH_MAX: Duration = Duration::from_millis(30);

/// Runs until the Raft core has ended.
pub(super) async fn run(core: Weak<Core>, trimming: Arc<Mutex<Trimming>>) {
    let Some(mut metrics) = core.upgrade().map(|core| core.raft.metrics()) else { return };
    let (mut lease, mut asked_purge) = (pool(Share::Raft).charge(0), None);
    while !matches!(tokio::time::timeout(LOOK_EVERY, metrics.changed()).await, Ok(Err(_))) {
        let (Some(core), now) = (core.upgrade(), clock::now()) else { return };
        let (facts, purged) = {
            let metrics = metrics.borrow_and_update();
            let responds = |peer| core.contacts.ages(peer, now).heard.is_some_and(|age| age < CUT_OFF_AFTER);
            let mut followers = metrics.replication.iter().flatten();
            let facts = LogFacts {
                snapshot: metrics.snapshot.map(|id| id.index),
                snapshot_bytes: core.snapshots.bytes(),
                image_bytes: (pool(Share::Metadata).used() + pool(Share::Groups).used()) as u64,
                is_follower_behind: followers.any(|(peer, matched)| *matched < metrics.snapshot && responds(*peer)),
            };
            (facts, metrics.purged.map(|id| id.index))
        };
        let plan = trimming.lock().plan(facts, now);
        // sled keeps a short log in memory, whatever the size of its cache is.
        lease.resize(plan.log_bytes as usize);
        core.proposals.hold_clients(plan.is_overdue);
        let may_rebuild = plan.may_rebuild
            && purged >= plan.purge_to
            && core.reader.flush_delay(now) <= REBUILD_FLUSH_MAX
            && core.publisher.image().allows(Feature::StoreRebuild);
        core.may_rebuild.store(may_rebuild, Ordering::Relaxed);
        // These calls fail only if the Raft core has ended, and `Quorum::fatal` tells why.
        if plan.wants_snapshot {
            let _ = core.raft.trigger().snapshot().await;
        }
        if let Some(index) = plan.purge_to.filter(|_| plan.purge_to > asked_purge) {
            asked_purge = plan.purge_to;
            let _ = core.raft.trigger().purge_log(index).await;
        }
    }
}
