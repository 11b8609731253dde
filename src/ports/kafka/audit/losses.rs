//! Finds the losses of a request before it is carried out, for the log and the audit log.

use crate::context::RequestContext;
use highwater_ids::Offset;
use highwater_metadata::intent::Intent;
use highwater_metadata::losses::{LOSSES_WAIT, LossyChange};
use highwater_metadata::purges::is_repartition;
use highwater_proto::admin::Loss;
use kafka_protocol::messages::DeleteRecordsRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A request with a timeout of 0 is carried out too.
const WAIT_MIN: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(super) struct WithLosses<C> {
    pub change: C,
    /// By the place of the item in the change.
    losses: Vec<Vec<Loss>>,
}

impl<C> WithLosses<C> {
    pub(super) fn of(&self, place: usize) -> &[Loss] {
        self.losses.get(place).map(Vec::as_slice).unwrap_or_default()
    }

    pub(super) fn has_any(&self) -> bool {
        self.losses.iter().any(|losses| !losses.is_empty())
    }
}

pub(super) async fn of_intent(context: &RequestContext, change: Intent, timeout: Duration) -> WithLosses<Intent> {
    let items = match &change {
        Intent::DeleteTopics { topics } => Vec::from_iter(topics.iter().copied().map(LossyChange::Delete)),
        Intent::SetConfigs { changes, validate_only: false } => {
            changes.iter().cloned().map(LossyChange::Configs).collect()
        }
        _ => Vec::new(),
    };
    WithLosses { losses: find(context, &items, timeout).await, change }
}

pub(super) async fn of_purge(
    context: &RequestContext,
    change: DeleteRecordsRequest,
) -> WithLosses<DeleteRecordsRequest> {
    let image = context.services.quorum.image();
    let (mut places, mut items, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    // The last offset for a partition counts, also if the request repeats its topic.
    for (place, asked) in change.topics.iter().enumerate().rev() {
        let Some(topic) = image.topic_by_name(&asked.name).filter(|it| !is_repartition(&it.name)) else {
            continue;
        };
        let mut offsets = BTreeMap::new();
        for row in asked.partitions.iter().rev() {
            let number = row.partition_index;
            if image.partition_by_name(&topic.name, number).is_some() && seen.insert((topic.id, number)) {
                offsets.insert(number, (row.offset != -1).then_some(Offset(row.offset)));
            }
        }
        if !offsets.is_empty() {
            places.push(place);
            items.push(LossyChange::Purge(topic.id, offsets));
        }
    }
    let found = find(context, &items, Duration::from_millis(change.timeout_ms.try_into().unwrap_or(0))).await;
    let mut losses = vec![Vec::new(); change.topics.len()];
    places.into_iter().zip(found).for_each(|(place, found)| losses[place] = found);
    WithLosses { change, losses }
}

/// Leaves most of the client's `timeout` for the change itself.
async fn find(context: &RequestContext, items: &[LossyChange], timeout: Duration) -> Vec<Vec<Loss>> {
    if items.is_empty() {
        Vec::new()
    } else {
        context.services.losses.find(items, (timeout / 4).clamp(WAIT_MIN, LOSSES_WAIT)).await
    }
}
