//! The commands of the bucket's operator, each as one attempt on any node.

use super::backup;
use super::site::{Partition, Site};
use crate::clients::client::Client;
use crate::report::{self, fail};
use crate::run::within;
use highwater_proto::admin::mirrors_client::MirrorsClient;
use highwater_proto::admin::tier_client::TierClient;
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_proto::admin::{self, *};
use std::fmt::Debug;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};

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

/// Returns a partition's present replicas and leader.
pub async fn describe_current(client: &Client, partition: &Partition) -> admin::Partition {
    let topic = describe_topic(client, &partition.topic).await;
    topic
        .unwrap_or_else(|| fail("lost topic", &partition.topic))
        .partitions
        .swap_remove(partition.id.partition as usize)
}

/// Asks a node that has just caught up with the controller. Returns `None` if the topic does not exist.
pub async fn describe_topic(client: &Client, name: &str) -> Option<DescribeTopicResponse> {
    within(REPEATING_MAX, format_args!("no node described {name}"), async || {
        let channel = any_node(client);
        // A node catches up before it looks for the link of a verification, and no link has an empty name.
        let probe = MirrorsClient::new(channel.clone()).verify_metadata(VerifyMirrorMetadataRequest::default()).await;
        probe.err().filter(|status| status.code() == Code::NotFound).ok_or("the node has not caught up")?;
        match TopicsClient::new(channel).describe(DescribeTopicRequest { name: name.into(), local_only: true }).await {
            Err(status) if status.code() == Code::NotFound => Ok(None),
            described => described.map(|it| Some(it.into_inner())).map_err(|status| status.to_string()),
        }
    })
    .await
}

/// Syncs, and checks in the bucket that the claim is true.
pub async fn sync(site: &Site, client: &Client) -> Result<(), String> {
    let claim = site.claim();
    let messages = call(site, client, "tier sync", async |mut tier| tier.sync(SyncTierRequest {}).await).await?;
    messages.last().and_then(|last| last.checkpoint).ok_or("the call ended early")?;
    backup::check_newest(site, &claim);
    site.synced.replace(claim);
    report::count("syncs checked", 1);
    Ok(())
}

/// Verifies the bucket, and returns the problems. Only an object that the operator has damaged may have any.
pub async fn verify(site: &Site, client: &Client, deep: bool) -> Result<Vec<TierProblem>, String> {
    let request = VerifyTierRequest { deep, ..Default::default() };
    let messages = call(site, client, "tier verify", async |mut tier| tier.verify(request).await).await?;
    let last = messages.last().filter(|last| last.is_complete).ok_or("the call ended early")?;
    report::count("segments verified", last.segments as usize);
    let problems = Vec::from_iter(messages.into_iter().flat_map(|message| message.problems));
    let damaged = site.partitions.iter().filter(|partition| partition.is_damaged.get());
    let is_true =
        |problem: &TierProblem| damaged.clone().any(|it| it.ledger.borrow().harmed_objects.contains(&problem.object));
    match problems.iter().find(|problem| !is_true(problem)) {
        Some(problem) => fail("verify failed", format_args!("{problem:?}")),
        None => Ok(problems),
    }
}
