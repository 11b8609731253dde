//! Stops the parts of a node, in the reverse order of the start. Leaders are handed over first, and the marker of a
//! clean stop is written last (replication.md, rule 17).

use super::client_ports::close_ports;
use super::dns_caches;
use super::error::BrokerError;
use super::parts::StartedParts;
use highwater_cluster::recovery::recoverer::Ending;
use highwater_cluster::session;
use highwater_ids::*;
use highwater_log::disk::flusher_set::FlusherSet;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{ControllerChannel, Intent};
use highwater_metadata::quorum::Quorum;
use highwater_platform::threads;
use highwater_replica::survey::LogUse;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;

/// Time for the request to shut down. The whole cluster may be stopping, and then no controller answers.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
/// Time to wait until this broker leads no partition that another broker could lead.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait until slow brokers have taken this one's place in the ISRs.
const STAND_IN_TIMEOUT: Duration = Duration::from_secs(5);
const FENCE_TIMEOUT: Duration = Duration::from_secs(2);

impl StartedParts {
    /// Stops the started parts in reverse order.
    pub(crate) async fn stop(self) {
        self.health.stopping("handing over leaders");
        self.wants_shutdown.send_replace(true);
        let epoch = Some(*self.epoch.borrow()).filter(|epoch| *epoch != session::NOT_REGISTERED);
        if let (Some(cluster), Some(epoch)) = (&self.cluster, epoch) {
            let verdicts = self.local_partitions.iter().flat_map(|partitions| partitions.canary().slow_brokers());
            let slow = Vec::from_iter(verdicts.map(|slow| slow.broker));
            hand_over(&cluster.node.quorum, &cluster.channel, (self.config.node_id, epoch), &slow).await;
        }
        self.health.stopping("closing ports and logs");
        let (config, health, has_clients) = (self.config.clone(), self.health.clone(), self.client_ports.is_some());
        self.close(epoch, false).await;
        if has_clients {
            dns_caches::refuse_last_calls(&config, &health).await;
        }
    }

    /// Stops without a word to the controller, because there is none that this node may talk to.
    pub(crate) async fn end_for_recovery(self, ending: Ending) -> Result<(), BrokerError> {
        let outcome = match ending.clone() {
            Ending::Restart { .. } => Ok(()),
            Ending::Dissolve => self.folder.dissolve(),
            Ending::GiveWay(why) => Err(self.folder.give_way(why)),
            Ending::Retire(why) => Err(self.folder.retire(why)),
        };
        match outcome {
            // A service manager that heard of a stop would end the restarted process too.
            Ok(()) => self.health.starting("restarting, for a recovery of the cluster"),
            Err(_) => self.health.stopping("this node must not go on; closing ports and logs"),
        }
        self.close(None, ending == Ending::Restart { has_recovered: true }).await;
        outcome
    }

    /// `epoch` is the registration to fence. `has_recovered` says that a recovery has judged the logs as they are now.
    async fn close(self, epoch: Option<BrokerEpoch>, has_recovered: bool) {
        super::crashes::note_stop(self.folder.path());
        self.ports_stop.send_replace(true);
        close_ports(self.client_ports.map(|mut ports| ports.stop()).unwrap_or_default()).await;
        close_ports(self.ports).await;
        self.hosted_stop.send_replace(true);
        if let Some(task) = self.local_partitions_task {
            let _ = task.await;
        }
        // A log that was never opened is still in the state that the last run left. It needs the marker only if it had one.
        let mut closed = false;
        if let Some(local_partitions) = self.local_partitions {
            let (flusher, was_clean, log_use) =
                (self.flusher, self.folder.was_clean(), local_partitions.end_surveys().await);
            let closing = threads::spawn_blocking(move || {
                let mut closed = match log_use {
                    LogUse::Served => local_partitions.close(),
                    LogUse::Untouched => was_clean,
                    // Until a recovery has taken note of a lost page cache or disk, the next start must tell of it too.
                    LogUse::Surveyed { are_closed, .. } if has_recovered => {
                        are_closed && local_partitions.folders().forget_loss()
                    }
                    LogUse::Surveyed { are_closed, .. } => are_closed && was_clean,
                };
                flusher.inspect(FlusherSet::stop);
                for error in local_partitions.folders().online().filter_map(|folder| folder.stop_journal().err()) {
                    logging::warn!(%error, "cannot empty the journal; the next start replays it and recovers the logs");
                    closed = false;
                }
                closed
            });
            closed = closing.await.unwrap_or(false);
        }
        if let (Some(cluster), Some(epoch)) = (&self.cluster, epoch) {
            fence_self(&cluster.channel, self.config.node_id, epoch).await;
        }
        self.control_stop.send_replace(true);
        if let Some(cluster) = self.cluster {
            let quorum = cluster.node.quorum;
            let _ = self.control.run(async move { quorum.shutdown().await }).await;
        }
        self.control.stop().await;
        if closed && let Err(error) = self.folder.end_use() {
            logging::warn!(%error, "cannot mark this stop as clean; the next start will recover the logs");
        }
        logging::info!("stopped");
    }

    /// Ends the tasks at once, without a clean stop.
    pub(crate) async fn abandon(self) {
        drop(self.client_ports);
        for stop in [&self.ports_stop, &self.hosted_stop, &self.control_stop] {
            stop.send_replace(true);
        }
        self.control.stop().await;
    }
}

/// Tells whether this broker leads a partition that another active broker could lead now.
fn has_leaders_to_hand_over(image: &Image, me: BrokerId) -> bool {
    let active = |id: &BrokerId| *id != me && image.brokers.get(id).is_some_and(|b| b.is_active());
    image
        .topics
        .values()
        .flat_map(|topic| topic.partitions.iter())
        .any(|p| p.leader == Some(me) && (p.isr.iter().any(active) || p.elr.iter().any(active)))
}

/// Tells whether an ISR needs this broker for its minimum until one of the `slow` brokers has joined it.
fn waits_for_stand_in(image: &Image, me: BrokerId, slow: &[BrokerId]) -> bool {
    let mut shared = slow.iter().filter(|broker| image.is_active(**broker)).flat_map(|broker| {
        image.partitions_on(*broker).filter_map(move |id| Some((broker, image.topic(id.topic)?, image.partition(id)?)))
    });
    shared.any(|(broker, topic, p)| {
        let is_needed =
            p.isr.contains(&me) && p.isr.len() <= image.effective_min_isr(&topic.name, p.counted_replicas());
        is_needed && p.leader.is_some() && !p.isr.contains(broker) && !p.adding().contains(broker)
    })
}

/// Asks to shut down, and waits until other brokers have taken over or the time is up.
async fn hand_over(
    quorum: &Quorum,
    channel: &Arc<dyn ControllerChannel>,
    (me, epoch): (BrokerId, BrokerEpoch),
    slow: &[BrokerId],
) {
    if let Err(error) = channel.submit(Intent::BeginShutdown { broker: me, epoch }, ASK_TIMEOUT).await {
        logging::warn!(%error, "cannot ask the controller to move this broker's leaders; stopping without that");
        return;
    }
    let stood_in = wait_while(quorum, |image| waits_for_stand_in(image, me, slow));
    if tokio::time::timeout(STAND_IN_TIMEOUT, stood_in).await.is_err() {
        logging::warn!(?slow, "a slow broker has not taken this one's place in all in-sync replicas; stopping anyway");
    }
    let handed_over = wait_while(quorum, |image| has_leaders_to_hand_over(image, me));
    if tokio::time::timeout(HAND_OVER_TIMEOUT, handed_over).await.is_err() {
        logging::warn!("this broker still leads some partitions after {HAND_OVER_TIMEOUT:?}; stopping anyway");
    }
}

async fn wait_while(quorum: &Quorum, holds: impl Fn(&Image) -> bool) {
    let mut updates = quorum.subscribe();
    while holds(&quorum.image()) {
        if matches!(updates.recv().await, Err(RecvError::Closed)) {
            return;
        }
    }
}

/// Tells the controller that this process ends, so that the cluster does not wait for its session to expire.
async fn fence_self(channel: &Arc<dyn ControllerChannel>, me: BrokerId, epoch: BrokerEpoch) {
    if let Err(error) = channel.submit(Intent::FenceSelf { broker: me, epoch }, FENCE_TIMEOUT).await {
        logging::warn!(%error, "cannot tell the controller that this broker stops; its session will expire instead");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::command::{BrokerRegistration, Endpoint};
    use highwater_metadata::image::brokers::Broker;
    use highwater_metadata::image::topics::{Partition, Topic};

    fn broker(id: i32) -> Broker {
        let endpoint = Endpoint { listener: "x".into(), host: "h".into(), port: 1 };
        let registration = BrokerRegistration {
            broker: BrokerId(id),
            directory: DirectoryId::default(),
            incarnation: IncarnationId::default(),
            boot_id: String::new(),
            clean_stop: true,
            data_lost: false,
            kafka_endpoints: Vec::new(),
            replica_endpoint: endpoint.clone(),
            cluster_endpoint: endpoint.clone(),
            admin_endpoint: endpoint,
            rack: None,
            version: String::new(),
        };
        Broker { registration, epoch: BrokerEpoch(1), fenced: false, shutting_down: false, draining: false }
    }

    #[test]
    fn only_partitions_that_another_broker_could_lead_are_waited_for() {
        let mut image = Image::default();
        for id in 1..=2 {
            image.brokers.insert(BrokerId(id), broker(id));
        }
        let mut partition = Partition {
            replicas: vec![BrokerId(1), BrokerId(2)],
            isr: vec![BrokerId(1), BrokerId(2)],
            elr: Vec::new(),
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            unclean_epoch: None,
            reassignment: None,
        };
        let check = |image: &mut Image, partition: &Partition| {
            let id = TopicId::default();
            let topic = Topic { id, name: "t".into(), partitions: [partition.clone()].into_iter().collect() };
            image.topics.insert(id, Arc::new(topic));
            has_leaders_to_hand_over(image, BrokerId(1))
        };
        assert!(check(&mut image, &partition));
        partition.isr = vec![BrokerId(1)];
        assert!(!check(&mut image, &partition), "no other replica is in sync, so none can take over");
        partition.elr = vec![BrokerId(2)];
        assert!(check(&mut image, &partition));
        image.brokers.get_mut(&BrokerId(2)).unwrap().shutting_down = true;
        assert!(!check(&mut image, &partition), "the whole cluster is stopping");
    }
}
