//! Commands about brokers: registering, fencing, unfencing, stopping, forgetting.

use super::Change;
use super::transition::{Decision, drain, elect_returned, hand_over, on_fenced};
use crate::command::{Answer, BrokerRegistration, ElectionReason, FenceReason, MetadataError};
use crate::event::Event;
use crate::image::Image;
use crate::image::brokers::Broker;
use crate::image::topics::Partition;
use highwater_ids::*;
use std::collections::BTreeSet;

/// How much of a broker's data survived until it registered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Survived {
    All,
    /// The machine went down uncleanly, so records that were only in the page cache are gone (replication.md, rule 9).
    Disk,
    /// The folder is another one or cannot be trusted, so its replicas count as empty (rules 11 and 19).
    Nothing,
}

impl Change<'_> {
    /// Registers a new process of a broker. The old process is fenced in this same `apply`, because a fast restart is
    /// otherwise unseen. Replicas that lost data leave ISR and ELR before the broker may be unfenced.
    ///
    /// The controller knows whether the old process still answers. It refuses a duplicate before it proposes.
    pub(super) fn register(&mut self, registration: &BrokerRegistration) -> Result<Answer, MetadataError> {
        let broker = registration.broker;
        let old = self.image.brokers.get(&broker).cloned();
        if let Some(old) = &old
            && old.registration.incarnation == registration.incarnation
        {
            // The controller did not learn the outcome of its first proposal, and tried again.
            return Ok(Answer::Registered { epoch: old.epoch });
        }
        let survived = match survived(old.as_ref().map(|b| &b.registration), registration) {
            // The recovery has judged the logs as they are on the disk, and nothing was appended since.
            Survived::Disk if self.image.is_registered_before_recovery(broker) => Survived::All,
            survived => survived,
        };
        if let Some(old) = old.as_ref().filter(|b| !b.fenced) {
            self.events.push(Event::BrokerFenced { broker, epoch: old.epoch, reason: FenceReason::Restarted });
        }
        let epoch = BrokerEpoch(i64::try_from(self.index.0).unwrap_or(i64::MAX));
        let draining = old.as_ref().is_some_and(|b| b.draining);
        let fresh = Broker { registration: registration.clone(), epoch, fenced: true, shutting_down: false, draining };
        self.image.brokers.insert(broker, fresh);
        let reason = ElectionReason::Fenced(FenceReason::Restarted);
        for id in self.partitions_on(broker) {
            self.change_partition(id, reason, |image, topic, old| {
                let lost = if has_lost(image, topic, old, broker, survived) { vec![broker] } else { Vec::new() };
                let counted = old.isr.contains(&broker) || old.elr.contains(&broker);
                let unsynced_lost =
                    lost.is_empty() && counted && survived == Survived::Disk && image.configs.is_page_cache(topic);
                Some(Decision { unsynced_lost, ..on_fenced(old, &lost, image) })
            });
        }
        self.events.push(Event::BrokerRegistered { broker, epoch, restarted: old.is_some() });
        Ok(Answer::Registered { epoch })
    }

    /// Fences brokers. Those that are fenced already or have another epoch are left as they are. The command is refused
    /// only if every broker in it is unknown or has another epoch.
    pub(super) fn fence(
        &mut self,
        brokers: &[(BrokerId, BrokerEpoch)],
        reason: FenceReason,
    ) -> Result<Answer, MetadataError> {
        let mut refused = None;
        let mut places = BTreeSet::new();
        let mut fenced_any = false;
        // Fence all of them first, so that none of them takes over a partition from another.
        for (broker, epoch) in brokers {
            if let Err(error) = self.check_epoch(*broker, *epoch) {
                refused.get_or_insert(error);
                continue;
            }
            let state = self.image.brokers.get_mut(broker).expect("its epoch was checked");
            fenced_any = true;
            if !state.fenced {
                state.fenced = true;
                self.events.push(Event::BrokerFenced { broker: *broker, epoch: *epoch, reason });
                places.extend(self.partitions_on(*broker));
            }
        }
        for id in places {
            self.change_partition(id, ElectionReason::Fenced(reason), |image, _, old| Some(on_fenced(old, &[], image)));
        }
        match refused {
            Some(error) if !fenced_any => Err(error),
            _ => Ok(Answer::Done),
        }
    }

    pub(super) fn unfence(&mut self, broker: BrokerId, epoch: BrokerEpoch) -> Result<Answer, MetadataError> {
        self.check_epoch(broker, epoch)?;
        let state = self.image.brokers.get_mut(&broker).expect("its epoch was checked");
        if !state.fenced {
            return Ok(Answer::Done);
        }
        if state.shutting_down {
            return Err(MetadataError::Invalid(format!("broker {broker} is shutting down; it returns by registering")));
        }
        state.fenced = false;
        self.events.push(Event::BrokerUnfenced { broker, epoch });
        for id in self.partitions_on(broker) {
            self.change_partition(id, ElectionReason::Returned, |image, _, old| elect_returned(old, broker, image));
        }
        Ok(Answer::Done)
    }

    /// Begins a clean stop. The command may come again while the broker stops: the broker then hands over the
    /// partitions that it could not hand over before.
    pub(super) fn begin_shutdown(&mut self, broker: BrokerId, epoch: BrokerEpoch) -> Result<Answer, MetadataError> {
        self.check_epoch(broker, epoch)?;
        let state = self.image.brokers.get_mut(&broker).expect("its epoch was checked");
        if !state.shutting_down {
            state.shutting_down = true;
            self.events.push(Event::BrokerShuttingDown { broker });
        }
        for id in self.partitions_on(broker) {
            self.change_partition(id, ElectionReason::Shutdown, |image, topic, old| {
                hand_over(old, broker, image.effective_min_isr(topic, old.counted_replicas()), image)
            });
        }
        Ok(Answer::Done)
    }

    /// Begins or ends the draining of a broker. When it begins, the broker hands over in this `apply` all partitions
    /// that others can lead. It stays in its ISRs.
    pub(super) fn set_draining(&mut self, broker: BrokerId, draining: bool) -> Result<Answer, MetadataError> {
        let state = self.image.brokers.get_mut(&broker).ok_or(MetadataError::UnknownBroker(broker))?;
        if state.draining != draining {
            state.draining = draining;
            self.events.push(Event::BrokerDraining { broker, draining });
        }
        if draining {
            for id in self.partitions_on(broker) {
                self.change_partition(id, ElectionReason::Drained, |image, _, old| drain(old, broker, image));
            }
        }
        Ok(Answer::Done)
    }

    /// Forgets a fenced broker, and its data folder with it. If the broker registers again, its replicas count as
    /// empty.
    pub(super) fn unregister(&mut self, broker: BrokerId) -> Result<Answer, MetadataError> {
        let state = self.image.brokers.get(&broker).ok_or(MetadataError::UnknownBroker(broker))?;
        if !state.fenced {
            let reason = format!("broker {broker} is alive; stop it before it is removed");
            return Err(MetadataError::Invalid(reason));
        }
        self.image.brokers.remove(&broker);
        self.image.end_wait_for_voter(broker);
        self.events.push(Event::BrokerUnregistered { broker });
        Ok(Answer::Done)
    }
}

fn survived(old: Option<&BrokerRegistration>, new: &BrokerRegistration) -> Survived {
    match old {
        Some(old) if old.directory == new.directory && !new.data_lost => {
            if new.clean_stop || old.boot_id == new.boot_id { Survived::All } else { Survived::Disk }
        }
        // The broker is new or was forgotten, its folder was wiped, or its disk failed: nothing vouches for its data.
        _ => Survived::Nothing,
    }
}

/// Whether a replica must leave ISR and ELR because it lost data. In page-cache topics a lost page cache costs acked
/// records, so even the last member leaves.
///
/// The only replica stays after a lost page cache: no other one has more records, so waiting for another would help
/// nobody. A replica that a move adds counts as another one only if it is or was in sync. Until then it holds a part of
/// this replica's records, perhaps some that this one has lost. So the image records that unsynced records are lost,
/// and the added replica may truncate below its high watermark.
fn has_lost(image: &Image, topic: &str, partition: &Partition, broker: BrokerId, survived: Survived) -> bool {
    let counts =
        |b: &BrokerId| !partition.adding().contains(b) || partition.isr.contains(b) || partition.elr.contains(b);
    let is_only = || !partition.replicas.iter().any(|b| *b != broker && counts(b));
    match survived {
        Survived::All => false,
        Survived::Disk => image.configs.is_page_cache(topic) && !is_only(),
        Survived::Nothing => true,
    }
}
