//! Runs all clients of a site, and checks the cluster when they have ended.

use super::site::{Kind, Partition, Site};
use super::stored::{self, LocalStarts};
use super::{commands, offsets, operator, readers, retention, topic_restore, transactions, watch, writer};
use crate::machine;
use crate::machine::bucket::{self, Bucket};
use crate::report;
use crate::run::within;
use futures::FutureExt;
use futures::future::join_all;
use std::rc::Rc;
use std::time::Duration;

/// A leader rests its local retention for 30 s when a follower begins at the tiered end.
const SETTLING_MAX: Duration = Duration::from_secs(90);

enum Role {
    Writer(Rc<Partition>),
    Reader(Rc<Partition>),
    /// A second writer of the first partition, which sends all its batches twice.
    Repeater,
    Sampler,
    Group,
    Operator,
    TopicRestorer,
}

/// Runs the clients until `end` resolves. Returns a copy of the bucket from a moment under load.
pub async fn run(site: &Rc<Site>, end: impl Future<Output = ()>) -> Option<Bucket> {
    let of_partitions = site.partitions.iter().flat_map(|it| [Role::Writer(it.clone()), Role::Reader(it.clone())]);
    let roles = of_partitions.chain([Role::Repeater, Role::Sampler, Role::Group, Role::Operator]);
    let restores_topics = machine::stream(&format!("topic restores of {}", site.cluster.name)).one_in(3);
    let roles = roles.chain(restores_topics.then_some(Role::TopicRestorer));
    let clients = roles.enumerate().map(|(number, role)| site.run.spawn_client(number, act(site.clone(), role)));
    let stopping = end.map(|()| site.is_stopping.set(true));
    futures::join!(watch::watch(site), join_all(clients), stopping).0
}

async fn act(site: Rc<Site>, role: Role) {
    match role {
        Role::Writer(partition) => {
            let client = site.client(format_args!("writer-of-{}", partition.name()));
            match partition.kind {
                Kind::Transactional => transactions::write(&site, &client, &partition).await,
                _ => writer::write(&site, &client, &partition, 12).await,
            }
        }
        Role::Reader(partition) => {
            readers::follow(&site, &site.client(format_args!("reader-of-{}", partition.name())), &partition).await;
        }
        Role::Repeater => writer::write(&site, &site.client("repeater"), &site.partitions[0], 1).await,
        Role::Sampler => readers::sample(&site, &site.client("sampler")).await,
        Role::Group => offsets::commit(&site, &site.client("group")).await,
        Role::Operator => operator::operate(&site, &site.client("operator")).await,
        Role::TopicRestorer => topic_restore::restore_topics(&site, &site.client("topic-restorer")).await,
    }
}

/// Syncs, waits until the disks and the bucket have dropped the records that are due, and reads everything.
pub async fn check_at_rest(site: &Site) {
    let client = site.client("checker");
    within(SETTLING_MAX, "no sync succeeded", async || commands::sync(site, &client).await).await;
    within(SETTLING_MAX, "nothing was tiered", async || {
        let mut starts =
            site.cluster.brokers().into_iter().filter_map(|it| LocalStarts::of(&it).get(&site.partitions[0]));
        if starts.all(|start| start > 0) { Ok(()) } else { Err("a replica has its first segment".to_string()) }
    })
    .await;
    for partition in &site.partitions {
        let check = async || retention::check_complete(site, &client, partition).await;
        within(SETTLING_MAX, "retention did not delete the expired records", check).await;
    }
    within(SETTLING_MAX, "deleted records stayed in the bucket", async || {
        bucket::of(&site.url, topic_restore::end_holds);
        bucket::of(&site.url, |it| check_purged(site, it))
    })
    .await;
    within(SETTLING_MAX, "no verify succeeded", async || commands::verify(site, &client, true).await).await;
    for partition in &site.partitions {
        readers::read_back(site, &client, partition).await;
    }
    topic_restore::check_at_rest(site, &client).await;
}

fn check_purged(site: &Site, bucket: &Bucket) -> Result<(), String> {
    let (_, newest) = stored::newest_checkpoint(bucket).ok_or("there is no checkpoint")?;
    for partition in site.partitions.iter().filter(|partition| matches!(partition.kind, Kind::Purged | Kind::Expiring))
    {
        let (entry, purged) =
            (stored::entry_in(&newest, partition).unwrap_or_default(), partition.ledger.borrow().purged);
        let mut segments = stored::uploaded(bucket, partition);
        segments.retain(|(_, offsets)| offsets.last().is_some_and(|last| *last < purged));
        if let Some((id, offsets)) = segments.iter().find(|(id, _)| id.revision <= entry.revision) {
            return Err(format!("{id:?} has {offsets:?} of {}, which starts at {purged}", partition.name()));
        }
        // The objects of an upload that no later one has overtaken stay for a day, because it may still be committed.
        segments.iter().for_each(|_| report::excuse("abandoned upload of deleted records"));
    }
    Ok(())
}
