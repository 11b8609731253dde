//! The operator of the bucket. It gives one command after the other, and checks the claim of each that succeeds.

use super::commands::{self, REPEATING_MAX, any_node, call, describe_current};
use super::repair;
use super::site::{Kind, Partition, Site};
use super::stored::LocalStarts;
use crate::clients::client::Client;
use crate::report::{self, fail};
use crate::run::{Phase, within};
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
            _ if partition.is_switched && !keeps_retries(&partition) => turn_off_and_on(site, client, &partition).await,
            (_, Kind::Purged) => purge(client, &partition).await,
            (_, Kind::Repaired) if site.run.phase() != Phase::Healing => {
                repair::damage_and_repair(site, client, &partition).await
            }
            // The workload `operator` makes its own moves, and checks where they end.
            (2 | 3, _) if !site.run.plan.has_workload("operator") => lead_from_new_replica(client, &partition).await,
            _ => commands::sync(site, client).await,
        };
    }
}

/// Whether a producer repeats batches that compaction could remove once the tiering is off.
fn keeps_retries(partition: &Partition) -> bool {
    partition.kind == Kind::Compacted && partition.repeated_from.get().is_some()
}

/// Deletes acknowledged records, often beyond the tiered end.
async fn purge(client: &Client, partition: &Partition) -> Result<(), String> {
    let before = {
        let (mut chance, mut ledger) = (client.chance(), partition.ledger.borrow_mut());
        let kept = if chance.one_in(3) { 0 } else { chance.between(0, 40) };
        let wanted = (ledger.acked_end - kept as i64).min(partition.repeated_from.get().unwrap_or(i64::MAX));
        ledger.purge_asked = ledger.purge_asked.max(wanted);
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
    partition.was_disabled.set(true);
    site.synced.borrow_mut().bounds.remove(&partition.id);
    within(REPEATING_MAX, format_args!("the tiering of {topic} was not turned off"), async || {
        let request = DisableTierRequest { topic: topic.clone() };
        let messages = call(site, client, "tier disable", async |mut tier| tier.disable(request).await).await;
        let messages = messages.inspect_err(|_| partition.has_interrupted_disable.set(true))?;
        messages.last().filter(|last| last.is_complete).map(drop).ok_or("the call ended early".to_string())
    })
    .await;
    check_replicas_are_whole(site, client, partition).await;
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

async fn check_replicas_are_whole(site: &Site, client: &Client, partition: &Partition) {
    let disks = Vec::from_iter(site.cluster.brokers().into_iter().map(|node| (LocalStarts::of(&node), node)));
    let at_risk = site.cluster.node_at_risk();
    let isr = describe_current(client, partition).await.isr;
    for (then, node) in disks.iter().filter(|(_, node)| isr.contains(&node.id)) {
        // A move may have added the replica meanwhile, and a late request may have turned the tiering on.
        let start = then.get(partition).min(LocalStarts::of(node).get(partition)).unwrap_or(0);
        match partition.ledger.borrow().required(0..start).first() {
            None => report::count("replicas checked after a disable", 1),
            // A fault may have taken the records just after the command had seen them.
            Some(_) if at_risk == Some(node.id) => report::excuse("replica lost its download"),
            Some(offset) => fail("disable not kept", format_args!("{} lacks {}@{offset}", node.host, partition.name())),
        }
    }
}

/// Moves the leadership to a broker without a replica. The new replica begins at the tiered end.
async fn lead_from_new_replica(client: &Client, partition: &Partition) -> Result<(), String> {
    let admin::Partition { leader, isr, replicas, .. } = describe_current(client, partition).await;
    let spare = client.cluster.brokers().into_iter().map(|node| node.id).find(|id| !replicas.contains(id));
    let spare = spare.filter(|_| isr.len() == 3 && replicas.len() == 3).ok_or("no move is possible")?;
    let replicas = Vec::from_iter([spare].into_iter().chain(isr.into_iter().filter(|id| Some(*id) != leader).take(2)));
    client.tell(format_args!("moves {} to {replicas:?}", partition.name()));
    let target = ReassignmentChange { topic: partition.topic.clone(), partition: partition.id.partition, replicas };
    let request = AlterReassignmentsRequest { changes: vec![target] };
    ReassignmentsClient::new(any_node(client)).alter(request).await.map(drop).map_err(|status| status.to_string())
}
