//! The commands of the bucket's operator, each as one attempt on any node.

use super::backup;
use super::site::Site;
use crate::clients::client::Client;
use crate::report::{self, fail};
use highwater_proto::admin::tier_client::TierClient;
use highwater_proto::admin::{SyncTierRequest, TierProblem, VerifyTierRequest};
use std::fmt::Debug;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

/// The time in which a command must succeed if it is repeated. It covers the longest run with its healing.
pub const REPEATING_MAX: Duration = Duration::from_secs(200);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns a channel to any node, whether it runs or not.
pub fn any_node(client: &Client) -> Channel {
    client.chance().choose(&client.cluster.nodes()).admin(CALL_TIMEOUT)
}

/// Makes a call of the service `Tier`, and returns its messages. Until the load stops, the operator often
/// interrupts the call early.
pub async fn call<T: Debug>(
    site: &Site,
    client: &Client,
    command: &str,
    start: impl AsyncFnOnce(TierClient<Channel>) -> Result<Response<Streaming<T>>, Status>,
) -> Result<Vec<T>, String> {
    let node = client.chance().choose(&client.cluster.nodes()).clone();
    let patience_ms = *client.chance().choose(&[200, 2_000, 8_000, 20_000]);
    let patience = Duration::from_millis(client.chance().between(patience_ms / 10, patience_ms));
    let patience = if site.is_stopping.get() { REPEATING_MAX } else { patience };
    client.tell(format_args!("runs `{command}` on {}", node.host));
    let mut messages = Vec::new();
    let following = async {
        let mut stream = start(TierClient::new(node.admin(CALL_TIMEOUT))).await?.into_inner();
        while let Some(message) = stream.message().await? {
            messages.push(message);
        }
        Ok::<(), Status>(())
    };
    let outcome = match tokio::time::timeout(patience, following).await {
        Ok(Ok(())) => Ok(messages),
        Ok(Err(status)) => Err(status.message().to_string()),
        Err(_) => Err(format!("interrupted after {:?}", messages.last())),
    };
    client.tell(format_args!("`{command}`: {}", outcome.as_ref().map_or_else(String::as_str, |_| "done")));
    outcome
}

/// Syncs, and checks in the bucket that the claim is true.
pub async fn sync(site: &Site, client: &Client) -> Result<(), String> {
    let mut claim = site.claim();
    let messages = call(site, client, "tier sync", async |mut tier| tier.sync(SyncTierRequest {}).await).await?;
    messages.last().and_then(|last| last.checkpoint).ok_or("the call ended early")?;
    backup::check_newest(site, &claim);
    site.partitions.iter().filter(|it| it.is_switched).for_each(|it| _ = claim.bounds.remove(&it.id));
    site.synced.replace(claim);
    report::count("syncs checked", 1);
    Ok(())
}

/// Verifies the bucket, and returns the problems. Only a topic that the operator has damaged may have any.
pub async fn verify(site: &Site, client: &Client, deep: bool) -> Result<Vec<TierProblem>, String> {
    let request = VerifyTierRequest { deep, ..Default::default() };
    let messages = call(site, client, "tier verify", async |mut tier| tier.verify(request).await).await?;
    let last = messages.last().filter(|last| last.is_complete).ok_or("the call ended early")?;
    report::count("segments verified", last.segments as usize);
    let problems = Vec::from_iter(messages.into_iter().flat_map(|message| message.problems));
    let is_true =
        |problem: &TierProblem| site.partitions.iter().any(|it| it.is_damaged.get() && it.topic == problem.topic);
    match problems.iter().find(|problem| !is_true(problem)) {
        Some(problem) => fail("verify failed", format_args!("{problem:?}")),
        None => Ok(problems),
    }
}
