//! Lets the leaders of partitions load share partitions that no member fetches from.
//!
//! Only a group's coordinator knows that letters, locks or retries wait, that a redrive runs, or that a start is due.
//! It asks the leader each second for as long as that lasts, so a lost call or a new leader needs no special care.

use super::states::{LocalReplicas, ReplicaClient, id_of, partition_of};
use futures::future::join_all;
use highwater_group::coordinator::Coordinator;
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::quorum::Quorum;
use highwater_platform::threads;
use highwater_proto::cluster as proto;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Status;

const INTERVAL: Duration = Duration::from_secs(1);
/// The time for all calls to one broker in one round.
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);
/// The most partitions in one call.
const PARTITIONS_MAX: usize = 1_000;

type ByGroup = BTreeMap<String, Vec<TopicPartition>>;

/// Asks the leaders on behalf of this broker's groups, until the broker stops.
pub async fn run(groups: Coordinator, quorum: Quorum, client: ReplicaClient, mut stop: watch::Receiver<bool>) {
    loop {
        tokio::select! {
            () = sleep(INTERVAL) => {}
            _ = stop.wait_for(|is_stopped| *is_stopped) => return,
        }
        let (groups, quorum) = (groups.clone(), quorum.clone());
        // This takes the lock of each share group and visits its states.
        let Ok(wanted) = threads::spawn_blocking(move || by_leader(&groups, &quorum)).await else { return };
        let calls = wanted.into_iter().map(|(leader, shares)| {
            let own = client.clone();
            client.runtime().spawn(async move {
                if let Ok(Err(status)) = timeout(BROKER_TIMEOUT, own.load_shares(leader, shares)).await {
                    logging::debug!(%leader, %status, "a leader did not load share partitions; trying again");
                }
            })
        });
        join_all(calls.collect::<Vec<_>>()).await;
    }
}

fn by_leader(groups: &Coordinator, quorum: &Quorum) -> BTreeMap<BrokerId, ByGroup> {
    let (image, mut wanted) = (quorum.image(), BTreeMap::<BrokerId, ByGroup>::new());
    for (group, partitions) in groups.shares_to_load() {
        for id in partitions {
            if let Some(leader) = image.partition(id).and_then(|partition| partition.leader) {
                wanted.entry(leader).or_default().entry(group.clone()).or_default().push(id);
            }
        }
    }
    wanted
}

impl ReplicaClient {
    async fn load_shares(&self, leader: BrokerId, shares: ByGroup) -> Result<(), Status> {
        for (group, partitions) in shares {
            if self.is_here(leader) {
                self.local().load_shares(&group, &partitions);
                continue;
            }
            let address = self.address(leader)?;
            for call in partitions.chunks(PARTITIONS_MAX) {
                let partitions = call.iter().copied().map(id_of).collect();
                let request =
                    proto::LoadSharesRequest { cluster_id: self.cluster_id(), group: group.clone(), partitions };
                let mut client = self.client(&address)?;
                client.load_shares(request).await.inspect_err(|_| self.forget(&address))?;
            }
        }
        Ok(())
    }
}

impl LocalReplicas {
    pub(super) fn answer_load_shares(&self, request: &proto::LoadSharesRequest) -> Result<(), Status> {
        if request.partitions.len() > PARTITIONS_MAX {
            return Err(Status::invalid_argument(format!(
                "at most {PARTITIONS_MAX} partitions may be named at a time"
            )));
        }
        let partitions: Vec<_> = request.partitions.iter().map(partition_of).collect::<Result<_, _>>()?;
        self.load_shares(&request.group, &partitions);
        Ok(())
    }

    fn load_shares(&self, group: &str, partitions: &[TopicPartition]) {
        let Some(shares) = self.shares.get() else { return };
        let group: Arc<str> = group.into();
        for id in partitions {
            // If this broker does not lead the partition yet, the next round asks again.
            drop(shares.load(&group, *id).map(|share| share.ask_for_news()));
        }
    }
}
