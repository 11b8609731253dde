//! Lets short requests with large responses take turns. The connection counts a response only once it is encoded.

use crate::context::RequestContext;
use highwater_budget::{Lease, Share, pool};

/// Smaller responses are built at once.
const UNCOUNTED_BYTES: usize = 64 << 10;

/// Waits for the memory in which a response is built. The largest responses are built one at a time, beside fetches.
pub(super) async fn lease(bytes: usize) -> Option<Lease> {
    let pool = pool(Share::Responses);
    if bytes <= UNCOUNTED_BYTES { None } else { Some(pool.lease(bytes.min(pool.limit() / 3 * 2)).await) }
}

/// Estimates the memory for the descriptions of these groups.
pub(super) fn of_descriptions<'a>(context: &RequestContext, groups: impl Iterator<Item = &'a str>) -> usize {
    groups.map(|group| context.services.groups.description_bytes(group)).sum()
}
