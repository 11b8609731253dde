//! Removes or damages an object, lets `tier verify` find it, and repairs the bucket as the manual says.

use super::commands::{self, REPEATING_MAX, call};
use super::site::{Partition, Site};
use super::{backup, stored};
use crate::checks::replicas;
use crate::clients::client::Client;
use crate::machine::bucket::{self, Bucket};
use crate::plan::fault::Kind as FaultKind;
use crate::report::{self, fail};
use crate::run::within;
use highwater_proto::admin::{DescribeTopicResponse, RepairTierRequest, TierRange};
use highwater_tier::name::{self, ObjectKind, object_name};

pub async fn damage_and_repair(site: &Site, client: &Client, partition: &Partition) -> Result<(), String> {
    let (name, kind) =
        bucket::of(&site.url, |bucket| damage(client, bucket, partition)).ok_or("nothing is uploaded")?;
    partition.is_damaged.set(true);
    client.tell(format_args!("has damaged {name}"));
    client.pause(0, 2_000).await;
    // The leader replaces a lost manifest with its next upload.
    if kind == ObjectKind::Segment && commands::verify(site, client, true).await.is_ok_and(|found| found.is_empty()) {
        sync(site, client).await;
        if let Err(why) = check_whole(site, partition) {
            fail("damage not found", format_args!("`tier verify --deep` named no problem, but {why}"));
        }
    }
    repair_and_sync(site, client, partition).await;
    // The upload of the removed manifest may have been committed only after the repair had looked.
    if kind == ObjectKind::Manifest && check_whole(site, partition).is_err() {
        repair_and_sync(site, client, partition).await;
    }
    check_whole(site, partition).unwrap_or_else(|why| fail("repair not kept", why));
    partition.is_damaged.set(false);
    report::count("repairs checked", 1);
    Ok(())
}

/// Removes the newest manifest, or removes or changes a segment of the newest checkpoint.
fn damage(client: &Client, bucket: &mut Bucket, partition: &Partition) -> Option<(String, ObjectKind)> {
    let entry = stored::entry_in(&stored::newest_checkpoint(bucket)?.1, partition)?;
    let mut segments = stored::segments(bucket, partition, &entry).ok()?;
    segments.retain(|segment| segment.bytes > 0);
    let (mut chance, newest) = (client.chance(), segments.len().saturating_sub(4));
    // The disks are more likely to have the newest records.
    let among = if chance.one_in(2) { &segments[newest..] } else { &segments[..] };
    let segment = chance.some(among, 1).pop()?;
    if chance.one_in(3) {
        let names = bucket.below(&name::directory(partition.id)).map(|(name, _)| name);
        let name = names.filter(|name| name.ends_with(".manifest")).last()?.clone();
        return bucket.objects.remove(&name).map(|_| (name, ObjectKind::Manifest));
    }
    let name = object_name(partition.id, segment.id, ObjectKind::Segment);
    let mut object = bucket.objects.remove(&name)?;
    if chance.one_in(2) {
        let mut bytes = object.bytes.to_vec();
        bytes[chance.between(0, segment.object_bytes()) as usize] ^= 1;
        object.bytes = bytes.into();
        bucket.objects.insert(name.clone(), object);
    }
    partition.ledger.borrow_mut().harmed.push(segment.base.0..segment.end.0);
    Some((name, ObjectKind::Segment))
}

async fn repair_and_sync(site: &Site, client: &Client, partition: &Partition) {
    let mut skip = Vec::new();
    within(REPEATING_MAX, "the bucket was not repaired", async || repair(site, client, partition, &mut skip).await)
        .await;
    sync(site, client).await;
}

/// Repairs once. Notes the lost offsets in `skip`, so that the next attempt gives them up.
async fn repair(site: &Site, client: &Client, partition: &Partition, skip: &mut Vec<TierRange>) -> Result<(), String> {
    let request = RepairTierRequest { topic: partition.topic.clone(), deep: true, skip: skip.clone() };
    let messages = call(site, client, "tier repair", async |mut tier| tier.repair(request).await).await?;
    messages.last().filter(|last| last.is_complete).ok_or("the call ended early")?;
    messages.iter().flat_map(|message| &message.skipped).for_each(|range| check_lost(site, partition, range));
    *skip = messages.iter().flat_map(|message| message.lost.clone()).collect();
    let mut ledger = partition.ledger.borrow_mut();
    for TierRange { start, end, .. } in skip.iter() {
        if !(*start..*end).all(|offset| ledger.harmed.iter().any(|harmed| harmed.contains(&offset))) {
            fail("lost write", format_args!("{} has lost {start}..{end}, which were not damaged", partition.name()));
        }
        ledger.given_up.push(*start..*end);
    }
    let problems = Vec::from_iter(messages.iter().flat_map(|message| &message.problems));
    if skip.is_empty() && problems.is_empty() { Ok(()) } else { Err(format!("{problems:?}; lost are {skip:?}")) }
}

/// Checks invariant 12: no replica has the records that a repair has skipped.
fn check_lost(site: &Site, partition: &Partition, skipped: &TierRange) {
    report::count("offsets skipped by a repair", (skipped.end - skipped.start) as usize);
    // A replica gives no records from a damaged range of its log, or from dropped segments that a power cut has
    // brought back. A former replica is not asked.
    if [FaultKind::Flip, FaultKind::PowerCut, FaultKind::PowerCutInStart].iter().any(|it| site.run.plan.has_fault(*it))
        || ["operator", "balancer"].iter().any(|it| site.run.plan.has_workload(it))
    {
        return;
    }
    let topic = DescribeTopicResponse {
        name: partition.topic.clone(),
        id: partition.id.topic.to_string(),
        ..Default::default()
    };
    for node in site.cluster.brokers() {
        let log = replicas::read(&node, &topic, partition.id.partition);
        if let Some((offset, _)) = log.range(skipped.start..skipped.end).next() {
            let evidence = format!("a repair skipped {}@{offset}, which {} has", partition.name(), node.host);
            fail("copy given up", evidence);
        }
    }
}

async fn sync(site: &Site, client: &Client) {
    within(REPEATING_MAX, "no sync succeeded", async || commands::sync(site, client).await).await;
}

fn check_whole(site: &Site, partition: &Partition) -> Result<bool, String> {
    bucket::of(&site.url, |bucket| {
        let entry = stored::newest_checkpoint(bucket).and_then(|(_, newest)| stored::entry_in(&newest, partition));
        backup::read_segments(site, bucket, partition, &entry.ok_or("no checkpoint has the partition")?)
    })
}
