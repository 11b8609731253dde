//! Divides the node's memory among the shares.
//!
//! ```text
//! │ program │ reserves │ tables →         ← buffers and caches │ a quarter: page cache, sockets, allocator │
//!           └──────────────────── the budget ──────────────────┘
//! ```
//!
//! Buffers and caches have the memory that tables do not use. If the process holds more than its leases explain, the
//! difference comes from the caches, then from the buffers, and last from the tables' free space.

use super::share::{Share, ShareKind};
use highwater_platform::simulated;

/// The memory of a node without load: code in use, stacks, and everything of a fixed size.
const PROGRAM_BYTES: usize = 32 << 20;
/// The part of the budget that all tables together may take.
const TABLES_PERCENT: usize = 52;
/// The part of the budget that a crowd of connections leaves free among the tables.
const HEADROOM_PERCENT: usize = 3;
/// Above this part of its limit, a node closes stalled connections.
pub(crate) const SHEDDING_PERCENT: usize = 80;
/// Other shares cannot take this fraction of a share from it.
const GUARANTEED_FRACTION: usize = 6;

/// Bytes for each share, in the order of [`Share::ALL`].
pub(crate) type ByShare = [usize; Share::ALL.len()];

/// Returns the limit of each share. `measured` is the process's own memory as the kernel counts it, or 0 if unknown.
pub(crate) fn limits(node_limit: usize, used: &ByShare, measured: usize) -> ByShare {
    let budget = (node_limit / 4 * 3).saturating_sub(PROGRAM_BYTES);
    let part = |whole: usize, share: Share| whole / 100 * share.percent();
    let mut limits = Share::ALL.map(|share| part(budget, share));
    let left = budget.saturating_sub(sum(ShareKind::Reserve, &limits));
    // Committed state can exceed the tables' limit. Buffers must still move, or nothing could expire or be deleted.
    let left = left.saturating_sub(sum(ShareKind::Table, used)).max(budget / 8);
    for share in of_kind(ShareKind::Buffer).chain(of_kind(ShareKind::Cache)) {
        limits[share as usize] = part(left, share);
    }

    // A config or one large batch may take a share beyond its limit. That excess counts as unexplained too.
    let explained = Share::ALL.map(|share| match share.kind() {
        ShareKind::Table => used[share as usize],
        _ => used[share as usize].min(limits[share as usize]),
    });
    let mut unexplained = measured.saturating_sub(PROGRAM_BYTES + explained.iter().sum::<usize>());
    for kind in [ShareKind::Cache, ShareKind::Buffer] {
        unexplained -= shrink(kind, &mut limits, unexplained);
    }

    let claimed = Share::ALL.map(|share| used[share as usize].max(limits[share as usize] / GUARANTEED_FRACTION));
    let free = (budget / 100 * TABLES_PERCENT).saturating_sub(sum(ShareKind::Table, &claimed));
    let free = if unexplained > 0 { 0 } else { free };
    for share in of_kind(ShareKind::Table) {
        limits[share as usize] = limits[share as usize].min(claimed[share as usize] + free);
    }
    // Beyond half of their share, connections leave room for the other tables. Idle ones are closed for that.
    let (connections, headroom) = (Share::Connections as usize, budget / 100 * HEADROOM_PERCENT);
    let yielding = (claimed[connections] + free).saturating_sub(headroom).max(part(budget, Share::Connections) / 2);
    limits[connections] = limits[connections].min(yielding);
    let divisor = simulated::limit("buffer divisor", 1) as usize;
    for share in of_kind(ShareKind::Buffer).chain(of_kind(ShareKind::Cache)).chain([Share::Replication]) {
        limits[share as usize] /= divisor;
    }
    Share::ALL.map(|share| limits[share as usize].min(share.bytes_max()))
}

/// Takes up to `wanted` bytes from the shares of a kind, in proportion. Returns the bytes taken.
fn shrink(kind: ShareKind, limits: &mut ByShare, wanted: usize) -> usize {
    let total = sum(kind, limits);
    let taken = wanted.min(total - total / GUARANTEED_FRACTION);
    for share in of_kind(kind).filter(|_| taken > 0) {
        let limit = &mut limits[share as usize];
        *limit = (*limit as u128 * (total - taken) as u128 / total as u128) as usize;
    }
    taken
}

fn of_kind(kind: ShareKind) -> impl Iterator<Item = Share> {
    Share::ALL.into_iter().filter(move |share| share.kind() == kind)
}

fn sum(kind: ShareKind, bytes: &ByShare) -> usize {
    of_kind(kind).map(|share| bytes[share as usize]).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MIB: usize = 1 << 20;
    const UNUSED: ByShare = [0; Share::ALL.len()];

    proptest! {
        #[test]
        fn shares_that_are_filled_in_any_order_leave_a_quarter_free(
            limit in 128 * MIB..64_000 * MIB,
            order in Just(Share::ALL.to_vec()).prop_shuffle(),
        ) {
            let mut used = UNUSED;
            for share in order {
                used[share as usize] = limits(limit, &used, 0)[share as usize];
                prop_assert!(used[share as usize] > 0, "the others have left nothing for {share:?}");
            }
            prop_assert!(PROGRAM_BYTES + limits(limit, &used, 0).iter().sum::<usize>() <= limit / 4 * 3);
        }
    }

    #[test]
    fn leaked_connections_make_room_for_other_tables() {
        let mut used = UNUSED;
        for share in [Share::Connections, Share::Logs].repeat(10) {
            used[share as usize] = limits(256 * MIB, &used, 0)[share as usize];
        }
        assert_eq!((used[Share::Connections as usize] / MIB, used[Share::Logs as usize] > 30 * MIB), (23, true));
    }

    #[test]
    fn unexplained_memory_comes_from_caches_then_buffers_then_tables_and_never_from_reserves() {
        let calm = limits(256 * MIB, &UNUSED, 0);
        let shrunk_at = |measured_mib: usize| {
            let pressed = limits(256 * MIB, &UNUSED, measured_mib * MIB);
            [ShareKind::Cache, ShareKind::Buffer, ShareKind::Table, ShareKind::Reserve]
                .map(|kind| sum(kind, &pressed) < sum(kind, &calm))
        };
        assert_eq!(shrunk_at(30), [false, false, false, false]);
        assert_eq!(shrunk_at(50), [true, false, false, false]);
        assert_eq!(shrunk_at(100), [true, true, false, false]);
        assert_eq!(shrunk_at(200), [true, true, true, false]);
    }
}
