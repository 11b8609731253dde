//! Sizes the reads and tables of comparisons by the node's memory. Only a few comparisons run at a time. They wait for no
//! memory, because a promotion would then wait behind a throttled one.

use highwater_budget::{Lease, Share, pool};

const READ_BYTES_MIN: usize = 128 << 10;
const READ_BYTES_MAX: usize = 4 << 20;
const TABLE_SLOTS_MIN: usize = 1 << 16;
const TABLE_SLOTS_MAX: usize = 1 << 20;
const SLOT_BYTES: usize = 25;

/// Returns the memory of one read. Its size is the number of bytes to ask for.
pub(crate) fn for_read() -> Lease {
    let pool = pool(Share::Mirroring);
    pool.charge((pool.limit() / 32).clamp(READ_BYTES_MIN, READ_BYTES_MAX))
}

/// Returns the memory of one short read from each of two logs.
pub(crate) fn for_probe() -> Lease {
    pool(Share::Mirroring).charge(2 * READ_BYTES_MIN)
}

/// Returns the most keys of one table, and its memory. A partition with more keys is read several times.
pub(crate) fn for_key_table() -> (usize, Lease) {
    let pool = pool(Share::Mirroring);
    let slots = 1 << (pool.limit() / 4 / SLOT_BYTES).clamp(TABLE_SLOTS_MIN, TABLE_SLOTS_MAX).ilog2();
    (slots / 7 * 6, pool.charge(slots * SLOT_BYTES))
}
