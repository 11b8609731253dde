//! Leaders chosen by the controller: preferred, handed over, or, where allowed, unclean.

use super::Change;
use super::isr::find;
use super::transition::{Decision, choose};
use crate::command::*;
use crate::levels::Feature;

impl Change<'_> {
    pub(super) fn elect_leaders(&mut self, elections: &[Election]) -> Answer {
        Answer::Elections(elections.iter().map(|election| self.elect(election)).collect())
    }

    /// Elects one leader. An unclean election is granted only to a live replica of a partition that has no leader. The
    /// controller has already checked that the topic allows it, and which replica has the longest log (replication.md,
    /// rule 10). If the replica can be elected cleanly, the election is clean, even if the command asks for an unclean
    /// one.
    fn elect(&mut self, election: &Election) -> Result<(), MetadataError> {
        let old = find(self.image, election.partition)?;
        if old.partition_epoch != election.partition_epoch {
            return Err(MetadataError::StalePartitionEpoch {
                given: election.partition_epoch,
                current: old.partition_epoch,
            });
        }
        let leader = election.leader;
        // The last eligible replica has lost the end of its log. The chosen one may still be starting.
        if election.reason == ElectionReason::Damaged
            && self.image.allows(Feature::Forks)
            && old.replicas.contains(&leader)
        {
            let next = Decision {
                unclean: true,
                ..Decision::new(vec![leader], self.image.is_active(leader).then_some(leader))
            };
            self.change_partition(election.partition, election.reason, |_, _, _| Some(next));
            return Ok(());
        }
        if !self.image.is_active(leader) || !old.replicas.contains(&leader) {
            return Err(MetadataError::IneligibleLeader(leader));
        }
        // A draining broker may lead only if the present leader cannot stay or refuses records.
        let stays = old.leader.is_some_and(|current| self.image.is_active(current));
        let stands_in = election.reason == ElectionReason::Drained && self.image.allows(Feature::DrainedLeaders);
        if stays && !stands_in && self.image.is_draining(leader) {
            return Err(MetadataError::IneligibleLeader(leader));
        }
        let next = match choose(old, leader, self.image) {
            Some(next) => next,
            None if election.reason == ElectionReason::Unclean && old.leader.is_none() => {
                Decision { unclean: true, ..Decision::new(vec![leader], Some(leader)) }
            }
            None => return Err(MetadataError::IneligibleLeader(leader)),
        };
        self.change_partition(election.partition, election.reason, |_, _, _| Some(next));
        Ok(())
    }
}
