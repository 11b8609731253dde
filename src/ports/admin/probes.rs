//! The probes below `/readyz/`, which judge a node by the in-sync replicas and the voters.

use super::stop_check::{Outcome, StopCheck};
use highwater_admin_api::can_stop::page;
use highwater_ids::BrokerId;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition;
use highwater_metadata::quorum::Quorum;
use highwater_platform::threads;
use highwater_replica::canary::report::Canary;
use highwater_telemetry::health::HealthState;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probe {
    InSync,
    /// Like `InSync`, but one broker passes while all of them lag. A Kubernetes Service would else have no pod left.
    Bootstrap,
    CanStop,
    /// Like `CanStop`, but from the brief check.
    Spare,
}

impl Probe {
    pub(crate) fn at(path: &str) -> Option<Probe> {
        match path {
            "/readyz/in-sync" => Some(Probe::InSync),
            "/readyz/bootstrap" => Some(Probe::Bootstrap),
            page::PATH => Some(Probe::CanStop),
            page::BRIEF_PATH => Some(Probe::Spare),
            _ => None,
        }
    }
}

pub(crate) struct Probes {
    pub quorum: Quorum,
    pub stop_check: StopCheck,
    pub canary: Canary,
}

impl Probes {
    /// Returns the text of the page, as an error if the probe fails.
    pub(crate) async fn check(&self, probe: Probe, health: &HealthState) -> Result<String, String> {
        match probe {
            Probe::CanStop => self.can_stop(self.stop_check.decide().await, |_| true),
            Probe::Spare => self.can_stop(self.stop_check.decide_briefly().await, |node| node == self.node()),
            _ if !health.is_ready() => Err(health.to_string()),
            _ => threads::blocking(|| self.in_sync(probe)),
        }
    }

    fn node(&self) -> i32 {
        self.quorum.me().node.0
    }

    fn can_stop(&self, outcome: Outcome, is_shown: impl Fn(i32) -> bool) -> Result<String, String> {
        let mut verdicts = outcome.map_err(|status| format!("unknown: {}", status.message()))?.verdicts();
        verdicts.retain(|node, _| is_shown(*node));
        let can_stop = verdicts.get(&self.node()).is_some_and(|verdict| verdict.can_stop(false));
        if can_stop { Ok(page::write(&verdicts)) } else { Err(page::write(&verdicts)) }
    }

    fn in_sync(&self, probe: Probe) -> Result<String, String> {
        let (me, image) = (self.quorum.me(), self.quorum.image());
        let members = self.quorum.status().members;
        if members.iter().any(|member| member.voter && member.node.node == me.node && member.node != me) {
            return Err("catching up: the vote of this node's lost data directory has not passed on yet".to_string());
        }
        match replicas_behind(&image, me.node) {
            0 => Ok("in sync".to_string()),
            _ if probe == Probe::Bootstrap && is_last_resort(&image, me.node) => {
                Ok("catching up, like all other brokers".to_string())
            }
            behind if self.canary.report().is_slow(me.node) => {
                Err(format!("slow: {behind} replicas on this node are kept out of sync; run highwater doctor"))
            }
            behind => Err(format!("catching up: {behind} replicas on this node are out of sync")),
        }
    }
}

/// Tells whether all active brokers lag, and this is the first of them.
fn is_last_resort(image: &Image, broker: BrokerId) -> bool {
    let active = || image.brokers.iter().filter(|(_, broker)| broker.is_active()).map(|(id, _)| *id);
    active().min() == Some(broker) && active().all(|other| replicas_behind(image, other) > 0)
}

fn replicas_behind(image: &Image, broker: BrokerId) -> usize {
    let partitions = image.partitions_on(broker).filter_map(|place| image.partition(place));
    partitions.filter(|partition| is_behind(partition, broker)).count()
}

/// Tells whether the broker has a replica to bring into sync. A replica without a leader cannot catch up, and no
/// acknowledgement depends on a replica that a move is adding.
fn is_behind(partition: &Partition, broker: BrokerId) -> bool {
    partition.leader.is_some()
        && partition.replicas.contains(&broker)
        && !partition.isr.contains(&broker)
        && !partition.adding().contains(&broker)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::{LeaderEpoch, PartitionEpoch};
    use highwater_metadata::image::topics::Reassignment;

    #[test]
    fn only_replicas_that_can_and_must_catch_up_are_behind() {
        let [leader, follower, added, stranger] = [1, 2, 3, 4].map(BrokerId);
        let reassignment = Reassignment { original: vec![leader, follower], adding: vec![added], removing: Vec::new() };
        let mut partition = Partition {
            replicas: vec![leader, follower, added],
            isr: vec![leader],
            elr: Vec::new(),
            leader: Some(leader),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            unclean_epoch: None,
            reassignment: Some(Box::new(reassignment)),
        };
        let behind = [leader, follower, added, stranger].map(|broker| is_behind(&partition, broker));
        assert_eq!(behind, [false, true, false, false]);
        partition.leader = None;
        assert!(!is_behind(&partition, follower));
    }
}
