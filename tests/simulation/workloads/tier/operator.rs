//! The operator of the bucket. It gives one command after the other, and checks the claim of each that succeeds.

use super::commands::{self, REPEATING_MAX, any_node, call};
use super::repair;
use super::site::{Kind, Partition, Site};
use super::stored::LocalStarts;
use crate::clients::client::Client;
use crate::report::{self, fail};
use crate::run::within;
use highwater_proto::admin::configs_client::ConfigsClient;
use highwater_proto::admin::reassignments_client::ReassignmentsClient;
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_proto::admin::{self, *};

pub async fn operate(site: &Site, client: &Client) {
    while !site.is_stopping.get() {
        client.pause(100, 2_500).await;
        let partition = client.chance().choose(&site.partitions).clone();
        let choice = client.chance().between(0, 6);
        // A command that fails claims nothing.
        let _ = match (choice, partition.kind) {
            (0, _) => commands::sync(site, client).await,
            (1, _) => commands::verify(site, client, partition.kind == Kind::Plain).await.map(drop),
            _ if partition.is_switched => turn_off_and_on(site, client, &partition).await,
            (_, Kind::Purged) => purge(client, &partition).await,
            (_, Kind::Repaired) => repair::damage_and_repair(site, client, &partition).await,
            // The workload `operator` makes its own moves, and checks where they end.
            (2 | 3, _) if !site.run.plan.has_workload("operator") => lead_from_new_replica(client, &partition).await,
            _ => commands::sync(site, client).await,
        };
    }
}

/// Deletes acknowledged records, often beyond the tiered end.
async fn purge(client: &Client, partition: &Partition) -> Result<(), String> {
    let before = {
        let (mut chance, mut ledger) = (client.chance(), partition.ledger.borrow_mut());
        let kept = if chance.one_in(3) { 0 } else { chance.between(0, 40) };
        ledger.purge_asked = ledger.purge_asked.max(ledger.acked_end - kept as i64);
        ledger.purge_asked
    };
    client.tell(format_args!("purges {} below offset {before}", partition.name()));
    let request =
        PurgeTopicRequest { name: partition.topic.clone(), before_offset: Some(before), ..Default::default() };
    let response = TopicsClient::new(any_node(client)).purge(request).await.map_err(|status| status.to_string())?;
    response.into_inner().results.remove(0).refused.map_or(Ok(()), Err)?;
    partition.ledger.borrow_mut().purged = before;
    report::count("tiered purges", 1);
    Ok(())
}

async fn turn_off_and_on(site: &Site, client: &Client, partition: &Partition) -> Result<(), String> {
    let topic = &partition.topic;
    within(REPEATING_MAX, format_args!("the tiering of {topic} was not turned off"), async || {
        let request = DisableTierRequest { topic: topic.clone() };
        let messages = call(site, client, "tier disable", async |mut tier| tier.disable(request).await).await?;
        messages.last().filter(|last| last.is_complete).map(drop).ok_or("the call ended early".to_string())
    })
    .await;
    for replica in describe(client, partition).await.map(|described| described.isr).unwrap_or_default() {
        let node = site.cluster.node(replica).filter(|_| site.cluster.node_at_risk() != Some(replica));
        let Some(start) = node.and_then(|node| LocalStarts::of(&node).get(partition)) else { continue };
        if let Some(offset) = partition.ledger.borrow().required(0..start).first() {
            fail("disable not kept", format_args!("node {replica} lacks offset {offset} of {}", partition.name()));
        }
        report::count("replicas checked after a disable", 1);
    }
    client.pause(0, 4_000).await;
    within(REPEATING_MAX, format_args!("the tiering of {topic} was not turned on"), async || {
        let set = [("remote.storage.enable".to_string(), "true".to_string())].into();
        let request = AlterConfigsRequest { topic: Some(topic.clone()), set, ..Default::default() };
        ConfigsClient::new(any_node(client)).alter(request).await.map_err(|status| status.to_string())
    })
    .await;
    client.tell(format_args!("has turned the tiering of {topic} on"));
    Ok(())
}

/// Moves the leadership to a broker without a replica. The new replica begins at the tiered end.
async fn lead_from_new_replica(client: &Client, partition: &Partition) -> Result<(), String> {
    let admin::Partition { leader, isr, replicas, .. } = describe(client, partition).await?;
    let spare = client.cluster.brokers().into_iter().map(|node| node.id).find(|id| !replicas.contains(id));
    let spare = spare.filter(|_| isr.len() == 3 && replicas.len() == 3).ok_or("no move is possible")?;
    let replicas = Vec::from_iter([spare].into_iter().chain(isr.into_iter().filter(|id| Some(*id) != leader).take(2)));
    client.tell(format_args!("moves {} to {replicas:?}", partition.name()));
    let target = ReassignmentChange { topic: partition.topic.clone(), partition: partition.id.partition, replicas };
    let request = AlterReassignmentsRequest { changes: vec![target] };
    ReassignmentsClient::new(any_node(client)).alter(request).await.map(drop).map_err(|status| status.to_string())
}

async fn describe(client: &Client, partition: &Partition) -> Result<admin::Partition, String> {
    let request = DescribeTopicRequest { name: partition.topic.clone(), local_only: true };
    let response = TopicsClient::new(any_node(client)).describe(request).await.map_err(|status| status.to_string())?;
    Ok(response.into_inner().partitions.swap_remove(partition.id.partition as usize))
}
