//! The configs and topics of the workload, and its course from the first record to the loss of the cluster.

use super::ledger::Ledger;
use super::retention::{RETENTIONS, Retention};
use super::site::{Kind, Partition, Site, URL_CONFIG};
use super::{load, restore, rivalry, writer};
use crate::clients::client::Client;
use crate::clients::producer::Producer;
use crate::machine::process::Death;
use crate::machine::{self, bucket, trace};
use crate::plan::shape::{Configs, mostly_first};
use crate::report;
use crate::run::{Phase, Run, within};
use crate::workloads::plain::{ACKS_ALL, IDEMPOTENT, Traffic};
use highwater_ids::{TopicId, TopicPartition};
use std::rc::Rc;
use std::time::Duration;

const CREATION_MAX: Duration = Duration::from_secs(30);
/// The records that fill the first segments, however few a run's faults let through.
const FIRST_RECORDS: i64 = 40;

/// The values among which a seed chooses. The first of each is the most likely.
const BROKER_CONFIGS: &[(&str, &[&str])] = &[
    ("highwater.tier.checkpoint.interval.ms", &["700", "200", "2000"]),
    ("highwater.tier.checkpoint.retention.ms", &["3000", "1000", "10000"]),
    ("highwater.tier.request.timeout.ms", &["1500", "400", "6000"]),
    ("highwater.tier.segment.bytes", &["4096", "1024", "65536"]),
    ("highwater.tier.sweep.interval.ms", &["4000", "1000"]),
    ("highwater.tier.upload.interval.ms", &["500", "50", "3000", "600000"]),
    (URL_CONFIG, &["s3://records/first"]),
    ("log.cleaner.backoff.ms", &["1000", "300"]),
    ("remote.list.offsets.request.timeout.ms", &["2000"]),
    ("remote.log.manager.task.interval.ms", &["300", "100", "1000"]),
];

pub const TOPIC_CONFIGS: &[(&str, &[&str])] = &[
    ("delete.retention.ms", &["1000"]),
    ("internal.segment.bytes", &["2048", "1024", "4096"]),
    ("local.retention.ms", &["300", "1", "3000"]),
    ("min.cleanable.dirty.ratio", &["0.1"]),
    ("remote.storage.enable", &["true"]),
];

/// The topics beside the plain topic `tier`. Each is there in a third of the seeds.
const FURTHER_TOPICS: [(&str, Kind); 6] = [
    ("tier-switched", Kind::Plain),
    ("tier-table", Kind::Compacted),
    ("tier-transactions", Kind::Transactional),
    ("tier-purged", Kind::Purged),
    ("tier-expiring", Kind::Expiring),
    ("tier-repaired", Kind::Repaired),
];

pub fn configure(configs: &mut Configs) {
    let mut chance = machine::stream("configs of tier");
    for (name, values) in BROKER_CONFIGS {
        let value = mostly_first(&mut chance, values);
        configs.entry(name.to_string()).or_insert_with(|| value.to_string());
    }
}

pub async fn play(run: Rc<Run>) {
    let (mut chance, client) = (machine::stream("tier"), Client::new(&run.cluster, "tier-creator"));
    let mut partitions = vec![create_partition(&client, "tier", Kind::Plain, false).await];
    for (topic, kind) in FURTHER_TOPICS {
        let is_switched =
            kind == Kind::Plain || matches!(kind, Kind::Compacted | Kind::Transactional) && chance.one_in(3);
        if chance.one_in(3) {
            partitions.push(create_partition(&client, topic, kind, is_switched).await);
        }
    }
    let site = Site::new(&run, &run.cluster, partitions);
    let (mut producer, mut end) = (Producer::idempotent(&client, "tier", 0).await, 0);
    while end < FIRST_RECORDS {
        writer::write_round(&mut producer, &site.partitions[0], &mut end).await;
    }
    let traffic = chance.one_in(4).then(|| Traffic::new(&run, "tier-traffic", 2));
    if let Some(traffic) = &traffic {
        create_topic(&client, &traffic.topic, traffic.partitions, "delete", None).await;
    }
    run.prepared().await;

    let plain_clients = async {
        let Some(traffic) = &traffic else { return };
        let [first, second] = [IDEMPOTENT, ACKS_ALL].map(|promise| traffic.start_producer(&run.cluster, promise));
        futures::join!(first, second, traffic.start_reader(&run.cluster));
        traffic.read_back_and_judge(&client).await;
    };
    let (under_load, ()) = futures::join!(load::run(&site, run.reaches(Phase::Stopping)), plain_clients);
    load::check_at_rest(&site).await;

    let (ending, under_load) = (chance.between(0, 4), under_load.filter(|_| chance.one_in(4)));
    if ending > 1 && under_load.is_none() {
        return;
    }
    run.finale().await;
    if ending == 0 && run.waiting_for(Phase::Finale) == 1 {
        rivalry::play(&site, &mut chance).await;
    } else {
        let url = lose_cluster(&site);
        if ending <= 1 {
            let (restored, slower_operator) = restore::restore(&site, "restored", &url, true).await;
            restore::go_on(&restored, slower_operator).await;
            report::count("restores after a sync", 1);
        }
    }
    if let Some(copy) = under_load {
        bucket::of("s3://records/under-load", |bucket| *bucket = copy);
        let (rescued, slower_operator) = restore::restore(&site, "rescued", "s3://records/under-load", false).await;
        restore::go_on(&rescued, slower_operator).await;
        report::count("restores from a moment under load", 1);
    }
}

/// Creates a topic with one partition.
async fn create_partition(client: &Client, topic: &str, kind: Kind, is_switched: bool) -> Rc<Partition> {
    let retention = (kind == Kind::Expiring).then(|| *client.chance().choose(&RETENTIONS));
    create_topic(client, topic, 1, if kind == Kind::Compacted { "compact" } else { "delete" }, retention).await;
    let find = async || client.leader(topic, 0).await.map_err(|failure| failure.to_string());
    let leader = within(CREATION_MAX, format_args!("{topic} got no leader"), find).await;
    let ledger = Ledger::new(format!("{topic}-0"), kind == Kind::Compacted, retention);
    Rc::new(Partition::new(topic, TopicPartition::new(TopicId(leader.topic_id), 0), kind, is_switched, ledger))
}

async fn create_topic(client: &Client, topic: &str, partitions: i32, policy: &str, retention: Option<Retention>) {
    let chosen = TOPIC_CONFIGS.iter().map(|(name, values)| (*name, mostly_first(&mut client.chance(), values)));
    let mut configs = Vec::from_iter(chosen.chain([("cleanup.policy", policy)]));
    let limit = retention.map(Retention::config);
    if let Some((name, value)) = &limit {
        // The local retention must not exceed the whole one.
        configs.retain(|config| *config != ("local.retention.ms", "3000") || *name != "retention.ms");
        configs.push((name, value));
    }
    client.create_topic(topic, partitions, &configs).await;
}

/// Ends the first cluster for good, and returns the URL of its bucket. If the finale of another workload needs the
/// cluster, it runs on, and the URL is that of a copy.
fn lose_cluster(site: &Site) -> String {
    if site.run.waiting_for(Phase::Finale) > 1 {
        let (copy, url) = (bucket::of(&site.url, |bucket| bucket.clone()), "s3://records/synced");
        bucket::of(url, |bucket| *bucket = copy);
        return url.to_string();
    }
    trace::tell("the cluster is lost");
    for node in site.cluster.nodes() {
        site.cluster.retire(&node);
        node.die(Death::PowerCut);
    }
    site.url.clone()
}
