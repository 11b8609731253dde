//! Carries the facts for the verdict on health between nodes whose admin ports are closed to each other.

use super::states::{LocalReplicas, ReplicaClient};
use highwater_ids::BrokerId;
use highwater_proto::cluster::{HealthFactsAnswer, HealthFactsRequest};
use std::time::Duration;
use tonic::Status;

const ASK_TIMEOUT: Duration = Duration::from_secs(3);

impl LocalReplicas {
    pub(super) async fn answer_health_facts(&self, thorough: bool) -> Result<HealthFactsAnswer, Status> {
        let source = self.health_facts.get().ok_or_else(|| Status::unavailable("the node is starting"))?;
        let facts = source(thorough).await.ok_or_else(|| Status::unavailable("the node is stopping"))?;
        Ok(HealthFactsAnswer { facts })
    }
}

impl ReplicaClient {
    /// Returns `None` if the node does not tell them.
    pub async fn ask_health_facts(self, node: BrokerId, thorough: bool) -> Option<Vec<u8>> {
        let runtime = self.runtime().clone();
        let asking = runtime.spawn(async move {
            let address = self.node_address(node).ok()?;
            let mut client = self.client(&address).ok()?;
            let request = HealthFactsRequest { cluster_id: self.cluster_id(), thorough };
            let response = tokio::time::timeout(ASK_TIMEOUT, client.health_facts(request)).await.ok()?;
            Some(response.inspect_err(|_| self.forget(&address)).ok()?.into_inner().facts)
        });
        asking.await.ok()?
    }
}
