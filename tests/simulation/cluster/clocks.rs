//! The errors that the brokers' clocks have really had. A check of age allows these errors, and no more.
//!
//! No design avoids them, because a broker cannot know that its clock is wrong. The clients' clocks are always right.

use super::members::Cluster;
use crate::machine::{self, host::Host};
use std::time::Duration;

/// Brokers round their times to milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// Returns the hosts of a cluster's brokers. Removed brokers count too, because the times that they stored remain.
pub fn of_brokers(cluster: &Cluster) -> Vec<Host> {
    let controllers = Vec::from_iter(cluster.nodes().iter().filter(|node| !node.is_broker()).map(|node| node.host));
    Host::all().filter(|host| host.to_string().starts_with(&cluster.name) && !controllers.contains(host)).collect()
}

/// Returns the least and the most milliseconds by which one of these wall clocks has led true time since then.
pub fn lead_range_ms(hosts: &[Host], since: Duration) -> (i64, i64) {
    let leads = hosts.iter().flat_map(|host| host.leads_ms(since));
    leads.fold((i64::MAX, i64::MIN), |(least, most), lead| (least.min(lead), most.max(lead)))
}

/// Returns how many times as fast as true time the fastest of these clocks has run since then.
pub fn fastest_rate(hosts: &[Host], since: Duration) -> f64 {
    hosts.iter().map(|host| host.fastest_rate(since)).fold(1.0, f64::max)
}

/// Returns the latest time of day that one of these clocks has shown since then.
pub fn latest_shown_ms(hosts: &[Host], since: Duration) -> i64 {
    hosts.iter().map(|host| host.latest_wall_ms(since)).fold(0, i64::max)
}

/// Returns the time of day on a host's clock.
pub fn wall_ms(host: Host) -> i64 {
    host.latest_wall_ms(machine::now())
}

/// Returns the most time that the monotonic clock of one broker has shown since then.
pub fn monotonic_age_max(cluster: &Cluster, since: Duration) -> Duration {
    (machine::now() - since).mul_f64(fastest_rate(&of_brokers(cluster), since)) + ROUNDING
}

/// Returns the highest age that a broker can have computed for a time of day which any broker has noted since then.
pub fn wall_age_max(cluster: &Cluster, since: Duration) -> Duration {
    machine::now() - since + skew_max(cluster, since)
}

/// Returns the most by which the errors of two readings of the brokers' wall clocks have differed since then.
pub fn skew_max(cluster: &Cluster, since: Duration) -> Duration {
    let (least_ms, most_ms) = lead_range_ms(&of_brokers(cluster), since);
    Duration::from_millis(most_ms.abs_diff(least_ms)) + ROUNDING
}
