//! Restores a new cluster from a bucket under faults, compares it with the ledgers, and lets clients go on.

use super::commands::{REPEATING_MAX, any_node, call};
use super::site::{Site, URL_CONFIG};
use super::{load, readers, stored, unrest, writer};
use crate::checks;
use crate::clients::client::Client;
use crate::cluster::Cluster;
use crate::machine;
use crate::machine::bucket::{self, Bucket};
use crate::plan::shape::Roles;
use crate::report::{self, fail};
use crate::run::within;
use crate::workloads::hold;
use futures::FutureExt;
use futures::future::{join_all, select_all};
use highwater_proto::admin::tier_client::TierClient;
use highwater_proto::admin::{DescribeTierRequest, RestoreRequest};
use std::rc::Rc;

/// Restores the newest checkpoint at `url`, which `old` has written. `is_synced` says that it has all records.
/// Returns the new site, and the end of a second operator's command.
pub async fn restore(
    old: &Site,
    name: &str,
    url: &str,
    is_synced: bool,
) -> (Rc<Site>, impl Future<Output = ()> + use<>) {
    let (mut chance, mut shape) = (machine::stream(name), old.cluster.shape.clone());
    shape.configs.insert(URL_CONFIG.to_string(), url.to_string());
    if !chance.one_in(4) {
        shape.nodes = vec![Roles::Both; 3];
    }
    let cluster = Cluster::start(name, shape);
    checks::ready(&cluster).await;
    let (site, newest) = (Site::new(&old.run, &cluster, Vec::new()), bucket::of(url, |bucket| newest_number(bucket)));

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
        let restored = expected_site(old, &cluster, newest);
        compare(&restored, is_synced).await;
        (restored, join_all(others).map(drop))
    };
    futures::join!(restoring, unrest::disturb(&site, &mut chance)).0
}

/// Ends the hold, lets clients use the restored cluster under further faults, and stops it.
pub async fn go_on(site: &Rc<Site>, slower_operator: impl Future<Output = ()>) {
    let (cluster, mut chance) = (&site.cluster, machine::stream(&format!("life of {}", site.cluster.name)));
    site.partitions.iter().for_each(|partition| partition.ledger.borrow_mut().is_held = false);
    hold::release(&cluster.nodes()[0]).await;
    futures::join!(slower_operator, load::run(site, unrest::disturb(site, &mut chance)));
    load::check_at_rest(site).await;
    checks::agreement(cluster).await;
    checks::clean_stop(cluster).await;
}

fn newest_number(bucket: &Bucket) -> u64 {
    stored::newest_checkpoint(bucket).and_then(|(name, _)| stored::checkpoint_number(&name)).unwrap_or(0)
}

/// Returns the site that the restored checkpoint describes. That is the old cluster's last, and not before `newest`.
fn expected_site(old: &Site, cluster: &Rc<Cluster>, newest: u64) -> Rc<Site> {
    let checkpoint = bucket::of(&cluster.shape.configs[URL_CONFIG], |bucket| {
        let written = (newest..).map_while(|number| stored::written_checkpoint(bucket, number));
        written.take_while(|it| it.supplement.restored_from.is_none()).last()
    });
    let checkpoint = checkpoint.unwrap_or_else(|| fail("sync not kept", "there is no checkpoint"));
    let partitions = old.partitions.iter();
    let partitions = partitions.filter_map(|it| Some(Rc::new(it.restored(&stored::entry_in(&checkpoint, it)?))));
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
        described => Err(format!("{why}; {:?}", described.map(|it| it.into_inner().problem))),
    }
}

async fn compare(site: &Site, is_synced: bool) {
    let client = site.client("comparer");
    for partition in &site.partitions {
        readers::read_restored(site, &client, partition).await;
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
