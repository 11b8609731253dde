//! Damaged copies leave ISR and ELR before they are repaired, because a repair changes records below the high
//! watermark.

use super::Change;
use super::isr::find;
use super::transition::Decision;
use crate::command::*;
use crate::event::Event;
use crate::image::Image;
use crate::image::topics::Partition;
use highwater_ids::*;

/// Decides how a replica leaves; `None` if it must stay.
type Decide = fn(&Partition, BrokerId, &Image) -> Option<Decision>;

impl Change<'_> {
    pub(super) fn report_damage(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        reports: &[DamageReport],
        decide: Decide,
    ) -> Result<Answer, MetadataError> {
        self.check_epoch(broker, epoch)?;
        Ok(Answer::Elections(reports.iter().map(|report| self.report_one(broker, report, decide)).collect()))
    }

    fn report_one(&mut self, broker: BrokerId, report: &DamageReport, decide: Decide) -> Result<(), MetadataError> {
        let old = find(self.image, report.partition)?;
        if old.leader_epoch != report.leader_epoch {
            return Err(MetadataError::StaleLeaderEpoch { given: report.leader_epoch, current: old.leader_epoch });
        }
        if !old.replicas.contains(&broker) {
            return Err(MetadataError::IneligibleReplica(broker));
        }
        let next = decide(old, broker, self.image).ok_or(MetadataError::NoOtherReplica(broker))?;
        let topic = self.image.topic(report.partition.topic).ok_or(MetadataError::UnknownTopic)?.name.clone();
        let before = self.events.len();
        self.change_partition(report.partition, ElectionReason::Damaged, |_, _, _| Some(next));
        // Without a leader, nothing changes if the copy was neither in sync nor eligible, or was reported before.
        if self.events.len() > before {
            let partition = report.partition;
            self.events.insert(before, Event::ReplicaDamaged { partition, topic, broker, from: report.from });
        }
        Ok(())
    }
}
