//! Elections for partitions whose last eligible replica has lost the end of its log. No replica is known to hold all
//! acknowledged records then, so the longest log leads. That makes a fork, as an unclean election does.

use super::error::ControllerError;
use super::replica_states::ReplicaState;
use highwater_ids::*;
use highwater_metadata::command::{Election, ElectionReason};
use highwater_metadata::history::ForkReport;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition;
use highwater_metadata::share_state::partition_of;
use std::collections::BTreeMap;

/// A partition whose last eligible replica has reported a loss.
pub(crate) struct LostEnd<'a> {
    id: TopicPartition,
    partition: &'a Partition,
    reporter: BrokerId,
    report: &'a ForkReport,
}

impl<'a> LostEnd<'a> {
    /// Returns `None` if the partition is deleted, or waits for another eligible replica.
    pub(crate) fn of(image: &'a Image, report: &'a ForkReport) -> Option<LostEnd<'a>> {
        let id = partition_of(&report.partition)?;
        let partition = image.partition(id)?;
        let mut eligible = partition.isr.iter().chain(&partition.elr);
        let reporter = *eligible.next()?;
        eligible.next().is_none().then_some(LostEnd { id, partition, reporter, report })
    }

    /// Returns the replicas to ask. Fenced ones are among them, because all brokers may be starting.
    pub(crate) fn others(&self) -> Vec<(BrokerId, TopicPartition)> {
        self.partition.replicas.iter().filter(|it| **it != self.reporter).map(|it| (*it, self.id)).collect()
    }

    pub(crate) fn choose(
        &self,
        image: &Image,
        told: &BTreeMap<BrokerId, Vec<ReplicaState>>,
    ) -> Result<Election, ControllerError> {
        if self.partition.leader_epoch.0 != self.report.leader_epoch {
            return Err(outdated());
        }
        let (mut leader, mut longest) = (self.reporter, (self.report.last_epoch, self.report.end));
        for (broker, id) in self.others() {
            if image.is_active(broker) && !told.contains_key(&broker) {
                return Err(ControllerError::Refused(format!("broker {broker} did not report the ends of its logs")));
            }
            let Some(state) = told.get(&broker).into_iter().flatten().find(|it| it.partition == id) else { continue };
            let length = (state.last_epoch.0, state.log_end.0);
            if state.log_end.0 > self.report.end && length > longest {
                (leader, longest) = (broker, length);
            }
        }
        let partition_epoch = self.partition.partition_epoch;
        Ok(Election { partition: self.id, partition_epoch, leader, reason: ElectionReason::Damaged })
    }
}

pub(crate) fn outdated() -> ControllerError {
    ControllerError::Refused("a partition has changed since its loss was reported".to_string())
}
