//! Checks that a cluster which has lost its bucket to another one leaves it alone.

use super::site::Site;
use super::stored::{self, LocalStarts};
use crate::cluster::node::Node;
use crate::machine::bucket::{self, Effect};
use crate::machine::process::Death;
use crate::machine::{self, trace};
use crate::report::fail;
use crate::run::within;
use chaos_checker::chance::Random;
use highwater_proto::admin::DescribeTierRequest;
use highwater_proto::admin::tier_client::TierClient;
use highwater_tier::backup::checkpoint::storage;
use std::collections::BTreeMap;
use std::time::Duration;

const DEPOSING_MAX: Duration = Duration::from_secs(60);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The time in which a deposed cluster ends the steps that it has begun, while the bucket has no fault.
pub const LAST_STEPS_MAX: Duration = Duration::from_secs(2);

/// The state of all nodes of a cluster while another one takes its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    Running,
    Paused,
    Killed,
}

/// A deposed cluster, which must neither change the bucket nor rely on it from a moment on.
pub struct Silence<'a> {
    site: &'a Site,
    since: Duration,
    local_starts: Vec<Option<i64>>,
}

impl Absence {
    pub fn choose(chance: &mut Random) -> Absence {
        *chance.choose(&[Absence::Running, Absence::Running, Absence::Paused, Absence::Killed])
    }
}

/// Lets `taking` take the bucket of a site. Brings the site back, and waits until each of its nodes knows of the loss.
pub async fn depose<T>(site: &Site, absence: Absence, taking: impl Future<Output = T>) -> (T, Silence<'_>) {
    trace::tell(format_args!("the cluster {} is to lose its bucket: {absence:?}", site.cluster.name));
    let nodes = site.cluster.nodes();
    let killed = nodes.iter().filter(|_| absence == Absence::Killed);
    let holds = Vec::from_iter(killed.inspect(|node| node.die(Death::Kill)).map(Node::hold_down));
    let paused = Vec::from_iter(nodes.iter().filter(|_| absence == Absence::Paused).filter_map(|node| node.process()));
    paused.iter().for_each(|process| process.pause());
    let (result, returned_at) = (taking.await, machine::now());
    paused.iter().for_each(|process| process.resume());
    drop(holds);
    for node in &nodes {
        within(DEPOSING_MAX, format_args!("{} was not deposed", node.host), async || {
            let described = TierClient::new(node.admin(CALL_TIMEOUT)).describe(DescribeTierRequest::default()).await;
            let state = described.map_err(|status| status.to_string())?.into_inner().state;
            if state == "deposed" { Ok(()) } else { Err(state) }
        })
        .await;
    }
    machine::sleep(LAST_STEPS_MAX).await;
    // A node that starts waits for a checkpoint of its own cluster, so it is never free to write.
    let since = if absence == Absence::Killed { returned_at } else { machine::now() };
    (result, Silence { site, since, local_starts: local_starts(site) })
}

impl Silence<'_> {
    pub fn check(&self) {
        bucket::of(&self.site.url, |bucket| {
            let mut late = bucket.changes.iter().filter(|change| change.request.sent_at >= self.since);
            if let Some(change) = late.find(|change| self.site.cluster.has_had(change.request.host)) {
                let (host, at) = (change.request.host, change.request.sent_at);
                fail("two owners", format_args!("{host} is deposed, and has changed {} at {at:?}", change.name));
            }
        });
        let now = local_starts(self.site);
        // The balancer may move a replica meanwhile.
        if now.iter().zip(&self.local_starts).any(|(now, before)| before.is_some() && now > before) {
            fail("two owners", format_args!("deposed disks began at {:?}, and now at {now:?}", self.local_starts));
        }
    }
}

fn local_starts(site: &Site) -> Vec<Option<i64>> {
    site.cluster.brokers().iter().map(|node| LocalStarts::of(node).get(&site.partitions[0])).collect()
}

/// Checks that the checkpoints have come from the two clusters in so many turns.
pub fn check_owners(first: &Site, turns: usize) {
    let is_first = |host| first.cluster.has_had(host);
    let mut writers = BTreeMap::new();
    bucket::of(&first.url, |bucket| {
        for change in bucket.changes.iter().filter(|change| matches!(change.effect, Effect::Written(_))) {
            let number =
                stored::checkpoint_number(&change.name).filter(|_| change.name.starts_with(storage::DIRECTORY));
            number.into_iter().for_each(|number| _ = writers.entry(number).or_insert(change.request.host));
        }
    });
    let mut writers = Vec::from_iter(writers);
    writers.dedup_by_key(|(_, host)| is_first(*host));
    if writers.len() != turns {
        let writers = Vec::from_iter(writers.iter().map(|(number, host)| format!("{host} from {number} on")));
        fail("two owners", format_args!("the checkpoints were written by {writers:?}"));
    }
}
