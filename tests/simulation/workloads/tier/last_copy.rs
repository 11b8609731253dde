//! Checks invariant 12 for a repair: no replica has the records that it calls lost.

use super::commands;
use super::site::{Partition, Site};
use super::stored::LocalLog;
use crate::clients::client::Client;
use crate::report::{self, fail};
use bytes::Bytes;
use highwater_proto::admin::{self, TierRange};
use highwater_records::batch;

pub async fn check(site: &Site, client: &Client, partition: &Partition, repair: Repair<'_>) {
    let batches = batch::batches(repair.segment).map_while(Result::ok);
    let is_lost = |base: i64| repair.lost.iter().any(|lost| (lost.start..lost.end).contains(&base));
    let lost = Vec::from_iter(batches.filter(|found| is_lost(found.header.base_offset.0)));
    report::count("lost batches looked for on the disks", lost.len());
    let logs = Vec::from_iter(site.cluster.brokers().into_iter().map(|node| (LocalLog::of(&node, partition), node)));
    for (log, node) in logs {
        let Some(found) = lost.iter().find(|found| log.has(found.of(repair.segment))) else { continue };
        let now = commands::describe_current(client, partition).await;
        let (views, offset) = ([repair.before, &now], found.header.base_offset.0);
        if !views.iter().all(|view| view.replicas.contains(&node.id)) {
            // A broker removes its log only when it hears of the move, and the leader does not know that it has one.
            report::excuse("former replica has lost records");
        } else if log.has_damage && site.cluster.node_at_risk() == Some(node.id) {
            // A lost header hides the end of the damage, so good batches behind it count as damaged too.
            report::excuse("lost records lie behind damage");
        } else if log.high_watermark <= offset && !views.iter().all(|view| view.isr.contains(&node.id)) {
            // A replica that was away cannot tell committed records from others, and the bucket no longer has them.
            report::excuse("lost records lie above the high watermark");
        } else {
            let name = partition.name();
            fail("copy given up", format_args!("a repair calls {name}@{offset} lost, which {} has", node.host));
        }
    }
}

/// One call of `tier repair`.
pub struct Repair<'a> {
    /// The bytes that the damaged segment had before.
    pub segment: &'a Bytes,
    /// The partition before the call.
    pub before: &'a admin::Partition,
    /// The offsets that were skipped, or that all replicas have told the leader that they lack.
    pub lost: Vec<TierRange>,
}
