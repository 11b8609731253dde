//! Restores single topics into the running cluster, and compares each copy with the checkpoint that it came from.

use super::commands::{self, REPEATING_MAX, call};
use super::site::{Kind, Partition, Site};
use super::{backup, readers, stored};
use crate::clients::client::{Client, Failure, check};
use crate::machine::bucket::{self, Bucket, Effect};
use crate::report::{self, fail};
use crate::run::within;
use futures::future::join_all;
use highwater_ids::{TopicId, TopicPartition};
use highwater_proto::admin::RestoreRequest;
use highwater_tier::backup::checkpoint::storage;
use highwater_tier::backup::restore::hold::Hold;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use std::rc::Rc;
use std::time::Duration;

/// The directory of the objects that keep the controller from deleting anything.
pub const HOLDS: &str = "restores";
const COPIES_MAX: usize = 2;
const DELETION_TIMEOUT: Duration = Duration::from_secs(3);

/// Restores topics under new names. Half of the copies are then deleted, and restored under their own names.
pub async fn restore_topics(site: &Site, client: &Rc<Client>) {
    let sources = Vec::from_iter(site.partitions.iter().filter(|partition| partition.kind != Kind::Repaired));
    for number in 0..COPIES_MAX {
        client.pause(500, 5_000).await;
        if site.is_stopping.get() {
            return;
        }
        let (source, name) = (*client.chance().choose(&sources), format!("tier-copy-{}-{number}", site.cluster.name));
        let mut copy = restore(site, client, &[source], &name).await;
        if let Some((first, _)) = copy.take_if(|_| client.chance().one_in(2)) {
            delete_once_saved(site, client, &first).await;
            copy = restore(site, client, &[&first, source], &name).await;
        }
        site.copies.borrow_mut().extend(copy);
    }
}

/// Lets up to two operators restore the first of `sources` as `name`. A late command for another may be faster.
/// Returns the copy, and the groups that had read its source.
async fn restore(
    site: &Site,
    client: &Rc<Client>,
    sources: &[&Partition],
    name: &str,
) -> Option<(Partition, Vec<String>)> {
    let (source, from) = (sources[0], &*sources[0].topic);
    let kept = bucket::of(&site.url, |bucket| checkpoints_with(bucket, source.id.topic));
    let chooses = client.chance().one_in(3);
    let checkpoint = client.chance().some(&kept, chooses.into()).pop();
    let new_name = if from == name { String::new() } else { name.to_string() };
    let request = RestoreRequest { topic: from.into(), new_name, checkpoint, ..Default::default() };
    let operators = (0..client.chance().between(1, 3)).map(async |_| {
        client.pause(0, 60).await;
        within(REPEATING_MAX, format_args!("{name} was not restored"), async || {
            attempt(site, client, source, &request).await
        })
        .await
    });
    let named = Vec::from_iter(join_all(operators).await.into_iter().flatten());

    let Some(topic) = commands::describe_topic(client, name).await else {
        return named.first().map(|_| fail("false claim", format_args!("{name} was restored, but does not exist")));
    };
    let id = TopicId(topic.id.parse().expect("a topic's id is a UUID"));
    let (hold, restored, groups) = bucket::of(&site.url, |bucket| {
        let hold = holds(bucket).find(|hold| hold.target == id)?;
        let saved = stored::written_checkpoint(bucket, hold.checkpoint)?;
        let origin = sources.iter().find(|origin| origin.id.topic == hold.source)?;
        let (_, entry) = saved.contents.tiered_partitions().find(|(id, _)| *id == origin.id)?;
        Some((hold, origin.restored(&entry), stored::commits_in(&saved, origin).into_keys().collect()))
    })
    .unwrap_or_else(|| fail("copy differs", format_args!("{name} comes from no checkpoint that was on hold")));
    let is_wanted = checkpoint.map_or(Some(&hold.checkpoint) >= kept.last(), |chosen| hold.checkpoint == chosen);
    if named.iter().any(|number| *number != hold.checkpoint) || (hold.source == source.id.topic && !is_wanted) {
        fail("false claim", format_args!("{name} is {hold:?}; {request:?} found {kept:?}, and named {named:?}"));
    }
    let copy = Partition { topic: name.into(), id: TopicPartition::new(id, 0), ..restored };
    copy.ledger.borrow_mut().name = copy.name();
    within(REPEATING_MAX, format_args!("{name} got no leader"), async || {
        client.forget_leader(name, 0);
        let leader = client.leader(name, 0).await.map_err(|failure| failure.to_string())?;
        if leader.topic_id == id.0 { Ok(()) } else { Err("a broker names the deleted topic".to_string()) }
    })
    .await;
    readers::read_restored(site, client, &copy).await;
    report::count(if from == name { "deleted topics restored" } else { "topics restored under a new name" }, 1);
    Some((copy, groups))
}

/// Runs the command once. Returns the number of the checkpoint, or `None` if repeating the command is of no use.
async fn attempt(
    site: &Site,
    client: &Client,
    source: &Partition,
    request: &RestoreRequest,
) -> Result<Option<u64>, String> {
    let before = bucket::of(&site.url, |bucket| bucket.changes.len());
    let outcome = call(site, client, "restore --topic", async |mut tier| tier.restore(request.clone()).await).await;
    bucket::of(&site.url, |bucket| match outcome {
        Ok(mut messages) => {
            let summary = messages.pop().and_then(|last| last.summary).ok_or("the call ended early")?;
            let mut changes = bucket.changes[before..].iter();
            if !changes.any(|change| change.effect == Effect::Deleted && change.name.starts_with(HOLDS)) {
                fail("false claim", format_args!("{request:?} succeeded, and has kept its hold on the bucket"));
            }
            Ok(summary.checkpoint.map(|checkpoint| checkpoint.number))
        }
        Err(why) if why.contains("exists, with") => Ok(None),
        Err(why) if why.contains("no kept checkpoint has") || why.contains("is not kept") => {
            let is_meant = |number: &u64| request.checkpoint.is_none_or(|chosen| chosen == *number);
            if checkpoints_with(bucket, source.id.topic).iter().any(is_meant) { Err(why) } else { Ok(None) }
        }
        // The command stays with its checkpoint, from which a full bucket may have deleted records.
        Err(why) if why.contains("--allow-damage") && has_lost_to_full_bucket(bucket, source, request) => {
            report::excuse("topic not restored from a full store");
            Ok(None)
        }
        Err(why) => Err(why),
    })
}

fn has_lost_to_full_bucket(bucket: &Bucket, source: &Partition, request: &RestoreRequest) -> bool {
    let begun = holds(bucket).filter(|hold| hold.source == source.id.topic).last().map(|hold| hold.checkpoint);
    let name = request.checkpoint.or(begun).map(storage::name).filter(|name| bucket.objects.contains_key(name));
    name.is_some_and(|name| backup::has_lost_deleted_records(bucket, &name, source))
}

/// Returns the numbers of the kept checkpoints that have uploads of a topic.
fn checkpoints_with(bucket: &Bucket, topic: TopicId) -> Vec<u64> {
    let has_uploads = |name: &&String| {
        let contents = stored::read_checkpoint(bucket, name).contents;
        contents.topics.iter().any(|saved| saved.id == topic && saved.has_tiered_records())
    };
    let names = bucket.below(storage::DIRECTORY).map(|(name, _)| name);
    let kept = names.filter(|name| bucket.first_deletion(name).is_none()).filter(has_uploads);
    kept.filter_map(|name| stored::checkpoint_number(name)).collect()
}

/// Returns all holds that were ever written.
fn holds(bucket: &Bucket) -> impl Iterator<Item = Hold> {
    bucket.changes.iter().filter(|change| change.name.starts_with(HOLDS)).filter_map(|change| match &change.effect {
        Effect::Written(bytes) => serde_json::from_slice(bytes).ok(),
        _ => None,
    })
}

/// Deletes the topic by its id, so that a late request cannot hit its successor.
async fn delete_once_saved(site: &Site, client: &Client, copy: &Partition) {
    let topic = DeleteTopicState::default().with_name(None).with_topic_id(copy.id.topic.0);
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(2_000);
    within(REPEATING_MAX, format_args!("{} was not saved", copy.topic), async || {
        let kept = bucket::of(&site.url, |bucket| checkpoints_with(bucket, copy.id.topic));
        if kept.is_empty() { Err("no checkpoint has it".to_string()) } else { Ok(()) }
    })
    .await;
    within(REPEATING_MAX, format_args!("{} was not deleted", copy.topic), async || {
        let response = client.call_any(6, &request, DELETION_TIMEOUT).await;
        match response.and_then(|response| check(response.responses[0].error_code)) {
            Ok(()) | Err(Failure::Refused(ResponseError::UnknownTopicId)) => Ok(()),
            Err(failure) => Err(failure.to_string()),
        }
    })
    .await;
}

/// Checks the copies again. Their retention is on hold, and the former readers begin at their oldest records.
pub async fn check_at_rest(site: &Site, client: &Rc<Client>) {
    for (copy, groups) in site.copies.take() {
        readers::read_restored(site, client, &copy).await;
        let start = copy.ledger.borrow().purged;
        for group in groups {
            within(REPEATING_MAX, format_args!("{group} did not begin {} at {start}", copy.topic), async || {
                let offset = client.fetch_offset(&group, &copy.topic).await.map_err(|failure| failure.to_string())?;
                if offset == start { Ok(()) } else { Err(format!("it is at {offset}")) }
            })
            .await;
            report::count("former readers of restored topics", 1);
        }
    }
}

/// Lets 15 minutes pass for the holds that interrupted commands have left.
pub fn end_holds(bucket: &mut Bucket) {
    for name in Vec::from_iter(bucket.below(HOLDS).map(|(name, _)| name.clone())) {
        report::excuse("hold of an interrupted restore");
        bucket.objects.remove(&name);
    }
}
