//! Removes or damages an object, lets `tier verify` find it, and repairs the bucket as the manual says.

use super::commands::{self, REPEATING_MAX, call};
use super::last_copy::{self, Repair};
use super::site::{Partition, Site};
use super::stored::Unusable;
use super::{backup, stored};
use crate::clients::client::Client;
use crate::machine::bucket::{self, Bucket};
use crate::report::{self, fail};
use crate::run::within;
use bytes::Bytes;
use highwater_proto::admin::{RepairTierRequest, TierRange};
use highwater_tier::objects::name::{self, ObjectKind, object_name};

/// An object that the operator has removed or changed.
struct Damage {
    name: String,
    /// The bytes that a segment had before; `None` for a manifest.
    segment: Option<Bytes>,
}

pub async fn damage_and_repair(site: &Site, client: &Client, partition: &Partition) -> Result<(), String> {
    let damage = bucket::of(&site.url, |bucket| damage(client, bucket, partition)).ok_or("nothing is uploaded")?;
    partition.is_damaged.set(true);
    partition.ledger.borrow_mut().harmed_objects.insert(damage.name.clone());
    client.tell(format_args!("has damaged {}", damage.name));
    client.pause(0, 2_000).await;
    // The leader replaces a lost manifest with its next upload.
    if damage.segment.is_some() && commands::verify(site, client, true).await.is_ok_and(|found| found.is_empty()) {
        sync(site, client).await;
        if let Some(object) = first_unusable(site, partition) {
            fail("damage not found", format_args!("`tier verify --deep` named no problem, despite {object}"));
        }
    }
    repair_and_sync(site, client, partition, &damage).await;
    // The upload of the removed manifest may have been committed only after the repair had looked.
    if damage.segment.is_none() && first_unusable(site, partition).is_some_and(|object| object.name == damage.name) {
        report::excuse("manifest committed after its repair");
        repair_and_sync(site, client, partition, &damage).await;
    }
    if let Some(object) = first_unusable(site, partition) {
        fail("repair not kept", object);
    }
    partition.is_damaged.set(false);
    report::count("repairs checked", 1);
    Ok(())
}

/// Removes the newest manifest, or removes or changes a segment of the newest checkpoint.
fn damage(client: &Client, bucket: &mut Bucket, partition: &Partition) -> Option<Damage> {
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
        return bucket.objects.remove(&name).map(|_| Damage { name, segment: None });
    }
    let name = object_name(partition.id, segment.id, ObjectKind::Segment);
    let mut object = bucket.objects.remove(&name)?;
    let original = object.bytes.slice(..segment.bytes as usize);
    if chance.one_in(2) {
        let mut bytes = object.bytes.to_vec();
        bytes[chance.between(0, segment.object_bytes()) as usize] ^= 1;
        object.bytes = bytes.into();
        bucket.objects.insert(name.clone(), object);
    }
    partition.ledger.borrow_mut().harmed.push(segment.base.0..segment.end.0);
    Some(Damage { name, segment: Some(original) })
}

async fn repair_and_sync(site: &Site, client: &Client, partition: &Partition, damage: &Damage) {
    let mut skip = Vec::new();
    let attempt = async || repair(site, client, partition, damage, &mut skip).await;
    within(REPEATING_MAX, "the bucket was not repaired", attempt).await;
    sync(site, client).await;
}

/// Repairs once. Notes the lost offsets in `skip`, so that the next attempt gives them up.
async fn repair(
    site: &Site,
    client: &Client,
    partition: &Partition,
    damage: &Damage,
    skip: &mut Vec<TierRange>,
) -> Result<(), String> {
    let before = commands::describe_current(client, partition).await;
    let request = RepairTierRequest { topic: partition.topic.clone(), deep: true, skip: skip.clone() };
    let messages = call(site, client, "tier repair", async |mut tier| tier.repair(request).await).await?;
    messages.last().filter(|last| last.is_complete).ok_or("the call ended early")?;
    let problems = Vec::from_iter(messages.iter().flat_map(|message| &message.problems));
    let mut lost = Vec::from_iter(messages.iter().flat_map(|message| message.skipped.clone()));
    report::count("offsets skipped by a repair", lost.iter().map(|it| (it.end - it.start) as usize).sum());
    *skip = messages.iter().flat_map(|message| message.lost.clone()).collect();
    // The problems name the replicas that have not told which records they have.
    lost.extend(skip.iter().filter(|_| problems.is_empty()).cloned());
    if let Some(segment) = &damage.segment {
        last_copy::check(site, client, partition, Repair { segment, before: &before, lost }).await;
    }
    let mut ledger = partition.ledger.borrow_mut();
    for TierRange { start, end, .. } in skip.iter() {
        if !(*start..*end).all(|offset| ledger.is_harmed(offset)) {
            fail("lost write", format_args!("{} has lost {start}..{end}, which were not damaged", partition.name()));
        }
        ledger.given_up.push(*start..*end);
    }
    if skip.is_empty() && problems.is_empty() { Ok(()) } else { Err(format!("{problems:?}; lost are {skip:?}")) }
}

async fn sync(site: &Site, client: &Client) {
    within(REPEATING_MAX, "no sync succeeded", async || commands::sync(site, client).await).await;
}

/// Returns a missing or damaged object of the newest checkpoint, which a sync has just written.
fn first_unusable(site: &Site, partition: &Partition) -> Option<Unusable> {
    bucket::of(&site.url, |bucket| {
        let entry = stored::newest_checkpoint(bucket).and_then(|(_, newest)| stored::entry_in(&newest, partition));
        let entry = entry.unwrap_or_else(|| fail("sync not kept", "no checkpoint has the repaired partition"));
        backup::unusable_objects(bucket, partition, &entry).into_iter().next()
    })
}
