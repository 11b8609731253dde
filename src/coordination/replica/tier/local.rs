//! Begins a log at the tiered end, and ends the transactions that were open there.

use crate::partition::Partition;
use highwater_ids::*;
use highwater_log::partition::tier::DetachedProducers;
use highwater_metadata::image::tiers::{ObjectId, TieredPartition};
use highwater_platform::threads;
use highwater_records::control::Outcome;
use highwater_tier::error::{FormatError, TierError};
use highwater_tier::objects::name::ObjectKind;
use highwater_tier::partition::steps::StepError;
use highwater_tier::transfers::CachedObjects;
use std::sync::Arc;
use std::time::Duration;

/// After this time an empty follower fetches from the leader instead. The download goes on, for the next attempt.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(3);

/// Returns whether the log has begun again. `objects` is `None` on a node without a bucket.
///
/// With `accepts_loss`, a lost state object does not hold the replica up. That is for an elected replica, because the
/// partition would otherwise stay without a leader. Followers get a new object with the leader's next upload.
pub(crate) async fn restart(
    partition: Arc<Partition>,
    objects: Option<CachedObjects>,
    (epoch, entry): (LeaderEpoch, TieredPartition),
    accepts_loss: bool,
) -> Result<bool, StepError> {
    let state = entry.stored.filter(|_| entry.has_records()).and_then(|stored| stored.state);
    let loaded = match (state, &objects) {
        (None, _) => Ok(DetachedProducers::default()),
        (Some(_), None) => Err(TierError::NoBucket),
        (Some(id), Some(objects)) => {
            let loaded = tokio::time::timeout(DOWNLOAD_WAIT, producers(objects, id)).await;
            loaded.unwrap_or(Err(TierError::TimedOut)).inspect_err(|error| objects.transfers.note_damage(error))
        }
    };
    let producers = match loaded {
        Ok(producers) => producers,
        Err(error) if accepts_loss && error.damaged_object().is_some() => {
            logging::error!(
                ?partition, %error,
                "this log begins at the tiered end without its producers, so a retried batch may be stored twice"
            );
            DetachedProducers::default()
        }
        Err(error) => {
            partition.change_tier(|tier| tier.decline_shortcut());
            return Err(error.into());
        }
    };
    Ok(threads::spawn_blocking(move || partition.restart_from_bucket(epoch, &entry, producers)).await??)
}

async fn producers(objects: &CachedObjects, id: ObjectId) -> Result<DetachedProducers, TierError> {
    let state = objects.state(id).await?;
    DetachedProducers::decode(&state.producers)
        .map_err(|reason| objects.uncached().damaged(id, ObjectKind::State, FormatError(reason)))
}

/// Ends the transactions that began below the tiered end, with the outcomes that the bucket records.
pub(crate) async fn end_transactions(
    partition: Arc<Partition>,
    objects: CachedObjects,
    epoch: LeaderEpoch,
    state: ObjectId,
) -> Result<(), StepError> {
    let state = objects.state(state).await?;
    threads::spawn_blocking(move || {
        let (_, open) = partition.open_transactions().map_err(|_| StepError::Outdated)?;
        for seen in open.iter().filter(|seen| seen.transaction_start.is_some_and(|start| start < state.end)) {
            let is_committed = state.open.iter().any(|known| known.producer == seen.id && !known.is_aborted);
            let outcome = if is_committed { Outcome::Commit } else { Outcome::Abort };
            // Too few replicas may be in sync yet. The step is then planned again.
            partition.end_transaction(seen, outcome, epoch).map_err(|_| StepError::Outdated)?;
            logging::info!(?partition, producer = %seen.id, ?outcome, "ended a transaction as the bucket records it");
        }
        Ok(())
    })
    .await?
}
