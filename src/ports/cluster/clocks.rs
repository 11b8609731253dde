//! Reads the clocks of other brokers, while this one has scheduled records.

use super::states::ReplicaClient;
use futures::future::join_all;
use highwater_ids::BrokerId;
use highwater_proto::cluster::ReadClockRequest;
use highwater_schedule::schedules::Schedules;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_millis(500);
/// A reading is behind by the time that its response took.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn run(schedules: Arc<Schedules>, client: ReplicaClient, mut stop: watch::Receiver<bool>) {
    loop {
        let peers = tokio::select! {
            peers = schedules.clock().wanted_peers() => peers,
            _ = stop.wait_for(|is_stopped| *is_stopped) => return,
        };
        let reads = peers.into_iter().map(|peer| {
            let (schedules, own) = (schedules.clone(), client.clone());
            client.runtime().spawn(async move {
                if let Ok(Some(now_ms)) = timeout(READ_TIMEOUT, own.read_clock(peer)).await {
                    schedules.clock().note(peer, now_ms);
                }
            })
        });
        tokio::join!(join_all(reads.collect::<Vec<_>>()), sleep(INTERVAL));
    }
}

impl ReplicaClient {
    async fn read_clock(&self, broker: BrokerId) -> Option<i64> {
        let address = self.address(broker).ok()?;
        let answer = self.client(&address).ok()?.read_clock(ReadClockRequest { cluster_id: self.cluster_id() }).await;
        answer.inspect_err(|_| self.forget(&address)).ok().map(|answer| answer.into_inner().now_ms)
    }
}
