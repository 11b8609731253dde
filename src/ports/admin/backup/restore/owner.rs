//! Finds out whether the cluster that owns the bucket still runs. It writes nothing, so a dry run can do it.
//!
//! An idle owner leaves no trace in the bucket, so its nodes are asked. They may be out of reach, so the bucket is also
//! watched for the owner's next checkpoint.
//!
//! The search misses an owner that is unreachable, and writes no checkpoint meanwhile.

use crate::context::progress::{Progress, refused};
use crate::tier::cluster::TierCluster;
use futures::future::join_all;
use highwater_platform::clock;
use highwater_proto::admin::RestoreResponse;
use highwater_tier::backup::checkpoint::storage;
use highwater_tier::backup::draft::ADDRESSES_MAX;
use highwater_tier::backup::restore::source::Source;
use std::time::Duration;
use tonic::Status;

/// The bucket is not watched if the owner's next checkpoint could take longer than this.
const WATCH_MAX: Duration = Duration::from_secs(120);
const WATCH_POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OwnerState {
    /// Holds the evidence.
    Running(String),
    /// No node of the owner is at its addresses, or the bucket is a copy.
    Gone,
    Unknown,
}

/// With `may_wait`, waits for the next checkpoint of an owner whose last one is recent.
pub(crate) async fn look(
    cluster: &TierCluster,
    source: &Source,
    may_wait: bool,
    progress: &Progress<RestoreResponse>,
) -> Result<OwnerState, Status> {
    let (bucket, peers) = (cluster.local.bucket()?, cluster.local.peers()?);
    let contact = source.contact.as_ref();
    let addresses = contact.map_or(&[][..], |contact| &contact.addresses[..contact.addresses.len().min(ADDRESSES_MAX)]);
    let mut state = OwnerState::Gone;
    if contact.is_none_or(|contact| contact.url == bucket.client().url()) {
        let calls: Vec<_> = addresses.iter().map(|address| peers.cluster_at(address.clone())).collect();
        let (found, owner) = (join_all(calls).await, Ok(Some(source.newest.owner.to_string())));
        if let Some((address, _)) = addresses.iter().zip(&found).find(|(_, found)| **found == owner) {
            return Ok(OwnerState::Running(format!("its node at {address} responds")));
        }
        if found.is_empty() || found.iter().any(Result::is_err) {
            state = OwnerState::Unknown;
        }
    }

    // In another network the same addresses may lead elsewhere. Loopback addresses are those of a trial on one machine.
    let is_certain = state == OwnerState::Gone && addresses.iter().all(|address| is_loopback(address));
    let own_interval = bucket.config().checkpoint_interval;
    let interval = contact.map_or(own_interval, |contact| Duration::from_millis(contact.checkpoint_interval_ms));
    let age = Duration::from_millis(clock::wall_ms().saturating_sub(source.newest.time_ms).max(0).unsigned_abs());
    let longest = interval.saturating_add(interval / 2).saturating_add(Duration::from_secs(1));
    let wait =
        if may_wait && !is_certain && longest <= WATCH_MAX { longest.saturating_sub(age) } else { Duration::ZERO };
    let began = clock::now();
    loop {
        let listing = storage::list(bucket).await.map_err(refused)?;
        let newest = storage::newest_number(&listing);
        if newest > source.highest_number() {
            // A second restore into this cluster may have written it.
            let header = storage::newest_header(bucket, &listing).await.ok().flatten();
            if header.is_some_and(|(_, header)| header.owner == cluster.parts.image().cluster_id) {
                return Ok(state);
            }
            return Ok(OwnerState::Running(format!("it has just written checkpoint {newest}")));
        }
        let waited = clock::now().saturating_duration_since(began);
        if waited >= wait {
            return Ok(state);
        }
        progress
            .step("seconds of watching for the old cluster", waited.as_secs() as usize, wait.as_secs() as usize)
            .await;
        tokio::time::sleep(WATCH_POLL).await;
    }
}

fn is_loopback(address: &str) -> bool {
    ["127.", "localhost:", "[::1]:"].iter().any(|prefix| address.starts_with(prefix))
}

impl OwnerState {
    pub(crate) fn warning(&self, source: &Source) -> Option<String> {
        const CONSEQUENCE: &str = "This restore takes the bucket away from it: its uploads and backups stop, and it \
                                   loses the records that this cluster deletes in the bucket. For a drill, give \
                                   --read-only";
        let owner = source.newest.owner;
        match self {
            OwnerState::Running(evidence) => {
                Some(format!("cluster {owner} owns the bucket and is still running: {evidence}. {CONSEQUENCE}"))
            }
            OwnerState::Unknown => Some(format!("cannot tell whether cluster {owner} has stopped. {CONSEQUENCE}")),
            OwnerState::Gone => None,
        }
    }
}
