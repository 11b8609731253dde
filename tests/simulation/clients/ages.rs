//! Tells how old a thing may seem to the nodes of a cluster, by the errors that their clocks have really had.

use crate::cluster::Cluster;
use crate::machine::{self, host::Host};
use std::time::Duration;

/// Brokers round their times to milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// Returns the most time that the monotonic clock of one node has shown since then.
pub fn monotonic_age_max(cluster: &Cluster, since: Duration) -> Duration {
    let rate = hosts(cluster).map(|host| host.fastest_rate(since)).fold(1.0, f64::max);
    (machine::now() - since).mul_f64(rate) + ROUNDING
}

/// Returns the highest age that a node can have computed for a time of day which any node has noted since then.
pub fn wall_age_max(cluster: &Cluster, since: Duration) -> Duration {
    machine::now() - since + skew_max(cluster, since)
}

/// Returns the most by which the errors of two readings of wall clocks have differed since then.
pub fn skew_max(cluster: &Cluster, since: Duration) -> Duration {
    let leads = Vec::from_iter(hosts(cluster).flat_map(|host| host.leads_ms(since)));
    let skew_ms = leads.iter().max().zip(leads.iter().min()).map_or(0, |(most, least)| most.abs_diff(*least));
    Duration::from_millis(skew_ms) + ROUNDING
}

/// Removed nodes count too, because the times that they have stored remain.
fn hosts(cluster: &Cluster) -> impl Iterator<Item = Host> {
    Host::all().filter(|host| host.to_string().starts_with(&cluster.name))
}
