//! Restores a new cluster from a bucket under faults, compares it with the ledgers, and lets clients go on.

use super::commands::{REPEATING_MAX, any_node, call};
use super::site::{Kind, Partition, Site, URL_CONFIG};
use super::{load, readers, stored, unrest, writer};
use crate::checks;
use crate::clients::client::Client;
use crate::clients::reader::{LATEST, Reader};
use crate::cluster::Cluster;
use crate::machine::{self, bucket};
use crate::plan::shape::Roles;
use crate::report::{self, fail};
use crate::run::within;
use crate::workloads::hold;
use futures::future::{join_all, select_all};
use highwater_proto::admin::tier_client::TierClient;
use highwater_proto::admin::{DescribeTierRequest, RestoreRequest};
use std::rc::Rc;

/// Restores the newest checkpoint at `url`, which `old` has written. `is_synced` says that it has all records.
pub async fn restore(old: &Site, name: &str, url: &str, is_synced: bool) {
    let (mut chance, mut shape) = (machine::stream(name), old.cluster.shape.clone());
    shape.configs.insert(URL_CONFIG.to_string(), url.to_string());
    if !chance.one_in(4) {
        shape.nodes = vec![Roles::Both; 3];
    }
    let cluster = Cluster::start(name, shape);
    checks::ready(&cluster).await;
    let site = expected_site(old, &cluster);

    // The first operator to see the restore complete lets the clients in, while the other's command may still run.
    let operators = (0..chance.between(1, 3) as usize).map(|number| {
        let (site, client) = (site.clone(), site.client(format_args!("restorer-{number}")));
        Box::pin(old.run.spawn_client(number, async move {
            within(REPEATING_MAX, "the restore did not complete", async || attempt(&site, &client).await).await;
        }))
    });
    let operators = select_all(Vec::from_iter(operators));
    let restoring = async {
        let (_, _, others) = operators.await;
        compare(&site, is_synced).await;
        others
    };
    let (others, ()) = futures::join!(restoring, unrest::disturb(&site, &mut chance));
    hold::release(&cluster.nodes()[0]).await;
    futures::join!(join_all(others), load::run(&site, unrest::disturb(&site, &mut chance)));
    load::check_at_rest(&site).await;
    checks::agreement(&cluster, false).await;
    checks::clean_stop(&cluster).await;
    report::count(if is_synced { "restores after a sync" } else { "restores from a moment under load" }, 1);
}

/// Returns the site that the newest checkpoint describes.
fn expected_site(old: &Site, cluster: &Rc<Cluster>) -> Rc<Site> {
    let newest = bucket::of(&cluster.shape.configs[URL_CONFIG], |it| stored::newest_checkpoint(it));
    let (_, checkpoint) = newest.unwrap_or_else(|| fail("sync not kept", "there is no checkpoint"));
    let partitions = old.partitions.iter().filter_map(|partition| {
        let entry = stored::entry_in(&checkpoint, partition)?;
        let ledger = partition.ledger.borrow().restored(entry.start.0..entry.covered_end().0);
        Some(Rc::new(Partition { ledger: ledger.into(), ..Partition::clone(partition) }))
    });
    let site = Site::new(&old.run, cluster, partitions.collect());
    site.commits.replace(stored::commits_in(&checkpoint, &site.partitions[0]));
    site
}

/// Runs the command once. It has also succeeded if an earlier or another command has made the cluster the owner.
async fn attempt(site: &Site, client: &Client) -> Result<(), String> {
    let request = RestoreRequest { max_replicas: Some(3), ..Default::default() };
    let outcome = call(site, client, "cluster restore", async |mut tier| tier.restore(request).await).await;
    let summary =
        outcome.and_then(|mut all| all.pop().and_then(|last| last.summary).ok_or("the call ended early".into()));
    let Err(why) = summary.map(|summary| client.tell(format_args!("has restored, with {:?}", summary.warnings))) else {
        return Ok(());
    };
    match TierClient::new(any_node(client)).describe(DescribeTierRequest::default()).await {
        Ok(described) if described.get_ref().state == "owner" => Ok(()),
        _ => Err(why),
    }
}

async fn compare(site: &Site, is_synced: bool) {
    let client = site.client("comparer");
    for partition in &site.partitions {
        readers::read_back(&client, partition).await;
        let end = Reader::new(&client, &partition.topic, partition.id.partition, 0).offset_at(LATEST).await;
        let saved_end = partition.ledger.borrow().acked_end;
        // The leader appends the marker of a transaction that is open at the tiered end.
        if end > saved_end + i64::from(partition.kind == Kind::Transactional) {
            fail("copy differs", format_args!("{} ends at {end}, and its checkpoint at {saved_end}", partition.name()));
        }
        let round = partition.last_round.take();
        if is_synced && partition.recognises(&round) {
            writer::repeat(&client, partition, &round).await;
        }
    }
    let commits = site.commits.borrow().clone();
    for (group, saved) in commits {
        let fetch = async || client.fetch_offset(&group, &site.partitions[0].topic).await.map_err(|it| it.to_string());
        let offset = within(REPEATING_MAX, format_args!("{group} did not tell its offset"), fetch).await;
        if offset != saved {
            fail("copy differs", format_args!("{group} has offset {offset}, and its checkpoint {saved}"));
        }
        report::count("restored group offsets", 1);
    }
}
