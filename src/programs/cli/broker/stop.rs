//! Stops the process of an emptied broker, for `broker remove --stop`.

use super::can_stop;
use crate::cluster_access::{BrokersClient, ClusterAccess, call_error};
use anyhow::ensure;
use highwater_proto::admin::{DescribeClusterRequest, StopBrokerRequest};
use tonic::Code;

/// Asks the broker to stop cleanly, unless the metadata quorum would lose its majority.
pub(crate) async fn stop_process(access: &ClusterAccess, broker: i32) -> anyhow::Result<()> {
    let verdict = can_stop::ask(access, broker, false).await.map_err(call_error)?;
    ensure!(
        verdict.can_stop,
        "broker {broker} is empty, but {}. Start the voters that are down, or move the vote with `highwater quorum \
         add` and `quorum remove`; then run the command again",
        verdict.reasons.join("; ")
    );
    let cluster = access.cluster().await?.describe(DescribeClusterRequest::default()).await.map_err(call_error)?;
    let advertised = cluster.get_ref().nodes.iter().filter(|node| node.id == broker).map(|node| &node.admin_address);
    // The given addresses are tried too, because the advertised one may not be reachable from here.
    for address in advertised.chain(&access.admin) {
        let Ok((channel, _)) = access.probe(address).await else { continue };
        match BrokersClient::new(channel).stop(StopBrokerRequest { broker }).await {
            Ok(_) => return Ok(()),
            // This is another node.
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(call_error(status)),
        }
    }
    anyhow::bail!(
        "broker {broker} is empty, but cannot be told to stop: it needs its address in --admin. \
         Stop its process, and run the command again"
    )
}
