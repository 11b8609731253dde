//! Delays a produce while the in-sync replicas of one of its partitions are far behind.
//!
//! Meanwhile nothing more is read from the producer's connection. So the client slows down with any acks setting.

use super::append;
use crate::ids::TopicPartition;
use crate::kafka::authorize::produce::AuthorizedProduce;
use crate::kafka::context::RequestContext;
use crate::kafka::state::REQUEST_BYTES_MAX;
use crate::platform::clock;
use crate::replica::partition::pacing;
use futures::future::BoxFuture;
use std::time::{Duration, Instant};

/// The longest delay. Clients give a request up after 30 s or more, and the replicas still have to acknowledge it.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Returns how to wait before the produce begins, or `None` if it may begin at once. The first wait sets `until`, the
/// time at which the produce begins in any case.
pub fn wait(
    context: &RequestContext,
    request: &AuthorizedProduce,
    until: &mut Option<Instant>,
) -> Option<BoxFuture<'static, ()>> {
    let (services, now) = (&context.services, clock::now());
    // Delayed requests hold a part of the budget for request bytes. Half of the budget is left for requests that are
    // still being read, which would be cut off without it.
    let is_crowded = services.state.request_bytes.available() < REQUEST_BYTES_MAX / 2;
    if is_crowded || until.is_some_and(|until| now >= until) {
        return None;
    }
    let image = services.quorum.image();
    let mut behind = Vec::new();
    for data in request.topics() {
        let Some(topic) = append::find(&image, context.version, data) else { continue };
        let ids = data.partition_data.iter().map(|partition| TopicPartition::new(topic.id, partition.index));
        let partitions = ids.filter_map(|id| services.local_partitions.get(id));
        behind.extend(partitions.filter(|partition| partition.is_ahead_of_replicas()));
    }
    if behind.is_empty() {
        return None;
    }
    // A client that waits for an answer has set a timeout. Half of it is left for the acknowledgement.
    let given = Duration::from_millis(u64::try_from(request.timeout_ms()).unwrap_or(0)) / 2;
    let longest = if request.acks() == 0 { WAIT_MAX } else { given.min(WAIT_MAX) };
    let until = *until.get_or_insert(now + longest);
    Some(Box::pin(pacing::wait_for_replicas(behind, until.saturating_duration_since(now))))
}
