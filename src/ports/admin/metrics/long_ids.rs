//! Bounds the memory of group ids on the page. Clients choose their length, and each series repeats its id.

use highwater_budget::{Share, pool};

/// Ids up to this length are always listed.
const USUAL_ID_BYTES: usize = 255;
/// About how often an id is in memory for one item of a list: in several series, and three times in each.
const COPIES: usize = 32;

/// Takes the items whose long ids find no room out of a list, and returns them. Earlier items go first.
pub(super) fn take_excess<T>(listed: &mut Vec<T>, id: impl Fn(&T) -> &str) -> Vec<T> {
    let (bytes_max, mut bytes) = (pool(Share::Admin).capacity() / COPIES, 0);
    let is_excess = |item: &mut T| {
        let extra = id(item).len().saturating_sub(USUAL_ID_BYTES);
        bytes += extra;
        extra > 0 && bytes > bytes_max
    };
    listed.extract_if(.., is_excess).collect()
}
