//! Applies the acknowledgements of one request, and waits until they are stored.

use super::checks::check_partition;
use crate::authorize::fetch::FetchGate;
use crate::context::RequestContext;
use crate::errors::ErrorReply;
use highwater_ids::TopicPartition;
use highwater_share::acknowledgements::{self, WireBatch};
use highwater_share::error::ShareError;
use highwater_share::partition::Confirmation;
use highwater_share::sessions::SessionKey;
use highwater_share::types::Rules;
use highwater_wire::share::CLOSE_SESSION;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Long enough for the failover of a silent coordinator, and shorter than the request timeout of clients.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(15);

pub(crate) type ByPartition<'a> = BTreeMap<TopicPartition, Vec<WireBatch<'a>>>;

/// Acknowledgements that are in force on this leader, and on their way to the coordinator.
pub(crate) struct Acknowledging {
    partitions: Vec<(TopicPartition, Result<Option<Confirmation>, ErrorReply>)>,
    /// The records that a closing session still held.
    released: Vec<Confirmation>,
}

impl Acknowledging {
    /// Applies the acknowledgements. Then closes the session, if `epoch` asks for that.
    pub(crate) fn apply(
        context: &RequestContext,
        key: &SessionKey,
        epoch: i32,
        batches: &ByPartition<'_>,
        is_renewal: bool,
        rules: &Rules,
    ) -> Acknowledging {
        let (shares, image) = (&context.services.shares, context.services.quorum.image());
        let mut gate = FetchGate::new(context);
        let mut apply = |id, batches: &[WireBatch<'_>]| -> Result<Option<Confirmation>, ErrorReply> {
            check_partition(&mut gate, &image, id)?;
            if batches.is_empty() {
                return Ok(None);
            }
            let parsed = acknowledgements::parse(batches, is_renewal)?;
            Ok(Some(shares.loaded(&key.group, id)?.acknowledge(&key.member, &parsed, rules)?))
        };
        let partitions = batches.iter().map(|(id, batches)| (*id, apply(*id, batches))).collect();
        let released = if epoch == CLOSE_SESSION { shares.close_session(key) } else { Vec::new() };
        Acknowledging { partitions, released }
    }

    /// Returns each partition with its error. No error means that its accepted records never return.
    pub(crate) async fn confirm(self) -> Vec<(TopicPartition, Option<ErrorReply>)> {
        let deadline = Instant::now() + CONFIRMATION_WAIT;
        let mut results = Vec::with_capacity(self.partitions.len());
        for (id, applied) in self.partitions {
            let error = match applied {
                Ok(Some(confirmation)) => {
                    let stored = timeout_at(deadline, confirmation.stored()).await;
                    stored.unwrap_or(Err(ShareError::NotStored)).err().map(ErrorReply::from)
                }
                Ok(None) => None,
                Err(error) => Some(error),
            };
            results.push((id, error));
        }
        // The member leaves next, and a group that was empty loads its state again. The delivery counts must be there.
        for confirmation in self.released {
            drop(timeout_at(deadline, confirmation.stored()).await);
        }
        results
    }
}
