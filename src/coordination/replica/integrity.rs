//! Two tasks: one checks suspicions and reports damage until it is repaired, the other scrubs.

use super::context::ReplicaContext;
use super::partition::suspicion::SuspectRange;
use super::partition::{IntegrityEvent, Partition};
use super::registry::PartitionRegistry;
use highwater_ids::*;
use highwater_log::partition::scrub::{ScrubCursor, ScrubProgress};
use highwater_metadata::command::{DamageReport, MetadataError};
use highwater_metadata::history::HistoryChange;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer};
use highwater_metadata::levels::Feature;
use highwater_metadata::purges::{LeadersChange, Resignation};
use highwater_metadata::share_state::key_of;
use highwater_platform::{clock, random, threads};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// How often each known damage is looked at, and reported if need be.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// The same interval, once the controller has said that no other replica can take over.
const REPORT_INTERVAL_ALONE: Duration = Duration::from_secs(5);
/// Keeps a command well below the 256 KiB that one Raft entry may have.
const REPORTS_MAX: usize = 1_000;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes that a scrub reads in one step. They are held in memory, and a stopping node waits for the step to end.
const SCRUB_STEP_BYTES: u64 = 256 << 10;
/// The least that a step costs, in bytes, so that many small logs do not cause a storm of opened files.
const SCRUB_COST_MIN: u64 = 16 << 10;
/// The pace at which suspicions are checked if scrubbing is turned off.
const CHECK_BYTES_PER_SECOND: u64 = 4 << 20;
/// Delay of the first scrub, because a node that has just started has more urgent work.
const SCRUB_FIRST: Duration = Duration::from_secs(600);

/// Damaged partitions, and when each is looked at next. Bound: the partitions hosted here.
type Damaged = BTreeMap<TopicPartition, (Weak<Partition>, Instant)>;

/// Suspicions that wait or are being checked, one for each partition. A second suspicion of a partition is dropped if
/// it would be raised again, and else joined to the first. Each suspicion gets one step in turn, at the pace of a
/// scrub. So even many suspicions at once take neither the whole disk nor the time that reports need.
struct Suspicions {
    /// In the order of their turns. Bound: the partitions hosted here.
    queue: VecDeque<(TopicPartition, Weak<Partition>, SuspectRange)>,
    known: BTreeSet<TopicPartition>,
    /// The earliest time of the next step.
    next_at: Instant,
    bytes_per_second: u64,
}

impl Suspicions {
    fn new(scrub_bytes_per_second: u64) -> Suspicions {
        let bytes_per_second =
            if scrub_bytes_per_second == 0 { CHECK_BYTES_PER_SECOND } else { scrub_bytes_per_second };
        Suspicions { queue: VecDeque::new(), known: BTreeSet::new(), next_at: clock::now(), bytes_per_second }
    }

    fn add(&mut self, partition: &Arc<Partition>, suspect: SuspectRange) {
        if self.known.insert(partition.id) {
            self.queue.push_back((partition.id, Arc::downgrade(partition), suspect));
        } else if suspect.must_not_be_lost()
            && let Some((.., waiting)) = self.queue.iter_mut().find(|(id, ..)| *id == partition.id)
        {
            *waiting = waiting.joined(suspect);
        }
    }

    fn next_at(&self) -> Option<Instant> {
        (!self.queue.is_empty()).then_some(self.next_at)
    }

    async fn step(&mut self) {
        let Some((id, weak, suspect)) = self.queue.pop_front() else { return };
        let (mut bytes, mut rest) = (0, None);
        if let Some(partition) = weak.upgrade() {
            let checked = threads::spawn_blocking(move || partition.check_next_part(suspect)).await;
            (bytes, rest) = checked.unwrap_or((0, None));
        }
        self.next_at = clock::now() + pace(bytes, self.bytes_per_second);
        match rest {
            Some(rest) => self.queue.push_back((id, weak, rest)),
            None => drop(self.known.remove(&id)),
        }
    }
}

/// Returns how long reading `bytes` must take at that rate.
fn pace(bytes: u64, bytes_per_second: u64) -> Duration {
    Duration::from_micros(bytes.max(SCRUB_COST_MIN).saturating_mul(1_000_000) / bytes_per_second.max(1))
}

pub(super) async fn watch_over(
    node: Arc<ReplicaContext>,
    controller: Arc<dyn ControllerChannel>,
    mut integrity_events: mpsc::UnboundedReceiver<IntegrityEvent>,
) {
    let mut damaged = Damaged::new();
    let mut suspicions = Suspicions::new(node.config.scrub_bytes_per_second);
    loop {
        let report_at = damaged.values().map(|(_, at)| *at).min();
        let now = clock::now();
        // Due work goes before new messages, because messages may come without end.
        if report_at.is_some_and(|at| at <= now) {
            report(&node, &*controller, &mut damaged).await;
        }
        if suspicions.next_at().is_some_and(|at| at <= now) {
            suspicions.step().await;
        }
        let due = [report_at, suspicions.next_at()].into_iter().flatten().min();
        let event = match due {
            None => match integrity_events.recv().await {
                Some(event) => Some(event),
                None => return,
            },
            Some(at) => {
                let pause = at.saturating_duration_since(clock::now());
                tokio::time::timeout(pause, integrity_events.recv()).await.ok().flatten()
            }
        };
        match event {
            Some(IntegrityEvent::Suspect(partition, suspect)) => suspicions.add(&partition, suspect),
            Some(IntegrityEvent::Damaged(partition)) => {
                damaged.insert(partition.id, (Arc::downgrade(&partition), clock::now()));
            }
            None => {}
        }
    }
}

/// Sends the controller all reports of damage that are due. Damage is reported again until the image shows the outcome,
/// so a lost answer does no harm.
async fn report(node: &ReplicaContext, controller: &dyn ControllerChannel, damaged: &mut Damaged) {
    let now = clock::now();
    let (mut partitions, mut reports) = (Vec::new(), Vec::new());
    damaged.retain(|_, (partition, at)| {
        let Some(partition) = partition.upgrade() else { return false };
        if *at > now || reports.len() == REPORTS_MAX {
            return true;
        }
        *at = now + REPORT_INTERVAL;
        let Some(report) = partition.damage_report() else { return false };
        if let Some(report) = report {
            partitions.push(partition);
            reports.push(report);
        }
        true
    });
    if reports.is_empty() {
        return;
    }
    let intent = Intent::ReportDamage { broker: node.broker, epoch: node.epoch(), reports: reports.clone() };
    match controller.submit(intent, ANSWER_TIMEOUT).await {
        Ok(IntentAnswer::Results(results)) if results.len() == partitions.len() => {
            // New records will take the offsets that a last copy has lost. It does not lead before that is stored.
            let is_last = Err(MetadataError::NoOtherReplica(node.broker).into());
            let last = (0..results.len()).filter(|at| results[*at] == is_last);
            let forks = Vec::from_iter(last.filter_map(|at| partitions[at].fork_of_lost_end(reports[at].leader_epoch)));
            let is_due = !forks.is_empty() && node.image.load().allows(Feature::Forks);
            let change = HistoryChange { forks, ..Default::default() };
            if is_due && let Err(error) = controller.submit(change.into(), ANSWER_TIMEOUT).await {
                logging::warn!(%error, "lost records could not be reported to the controller; trying again");
                return;
            }
            for (partition, result) in partitions.iter().zip(&results) {
                if partition.on_damage_answer(result)
                    && let Some((_, at)) = damaged.get_mut(&partition.id)
                {
                    *at = clock::now() + REPORT_INTERVAL_ALONE;
                }
            }
        }
        Ok(other) => logging::warn!(?other, "the controller refused all reports of damage; sending them again"),
        Err(error) => logging::warn!(%error, "damage could not be reported to the controller; trying again"),
    }
}

/// Reports copies whose logs cannot be opened. They leave the ISR and the ELR, as damaged ones do. The caller learns
/// the outcome from the image.
pub(super) async fn report_failed_opens(registry: Arc<PartitionRegistry>, reports: Vec<DamageReport>) {
    for part in reports.chunks(REPORTS_MAX) {
        let (broker, epoch) = (registry.node.broker, registry.node.epoch());
        let intent = Intent::ReportDamage { broker, epoch, reports: part.to_vec() };
        match registry.controller.submit(intent, ANSWER_TIMEOUT).await {
            Ok(IntentAnswer::Results(results)) => {
                let is_last = Err(MetadataError::NoOtherReplica(broker).into());
                let refused = part.iter().zip(&results).filter(|(_, result)| **result == is_last);
                log_unserved(refused.map(|(report, _)| report));
            }
            Ok(other) => logging::warn!(?other, "the controller refused all reports of unopened logs; trying again"),
            Err(error) => logging::warn!(%error, "unopened logs could not be reported to the controller; trying again"),
        }
    }
}

/// Hands over partitions whose logs cannot be opened for now. Their replicas here stay eligible.
pub(super) async fn resign(registry: Arc<PartitionRegistry>, led: Vec<DamageReport>) {
    for part in led.chunks(REPORTS_MAX) {
        let resignation =
            |it: &DamageReport| Resignation { partition: Some(key_of(it.partition)), leader_epoch: it.leader_epoch.0 };
        let change = LeadersChange { resignations: part.iter().map(resignation).collect(), purges: Vec::new() };
        if let Err(error) = registry.controller.submit(change.into(), ANSWER_TIMEOUT).await {
            logging::warn!(%error, "unopened logs could not be reported to the controller; trying again");
            return;
        }
        let image = registry.quorum.image();
        log_unserved(
            part.iter()
                .filter(|it| image.partition(it.partition).is_some_and(|view| view.leader_epoch == it.leader_epoch)),
        );
    }
}

fn log_unserved<'a>(mut reports: impl Iterator<Item = &'a DamageReport>) {
    if let Some(report) = reports.next() {
        logging::error!(
            partition = %report.partition, others = reports.count(),
            "its log cannot be opened, and no other replica can take over yet; remove the cause that an earlier line \
             names, or start the brokers of other replicas"
        );
    }
}

/// Reads all logs, one after the other, at a bounded rate. Sleeps between two rounds.
pub(super) async fn scrub(registry: Arc<PartitionRegistry>) {
    let config = &registry.node.config;
    if config.scrub_bytes_per_second == 0 {
        return;
    }
    tokio::time::sleep(SCRUB_FIRST.min(config.scrub_interval)).await;
    loop {
        let began = clock::now();
        // Kept by id, because a round takes long and must not hold partitions that are deleted meanwhile.
        let mut ids: Vec<TopicPartition> = registry.all().iter().map(|partition| partition.id).collect();
        ids.sort_unstable();
        // Begins at a random partition. A node that restarts often would otherwise check the same ones again and again.
        let first = usize::try_from(random::between(0..ids.len().max(1) as u64)).unwrap_or(0);
        ids.rotate_left(first);
        let mut bytes = 0;
        for id in ids {
            bytes += scrub_one(&registry, id).await;
        }
        let took = clock::now().saturating_duration_since(began);
        logging::info!(bytes, seconds = took.as_secs(), "all logs were searched for damaged records");
        tokio::time::sleep(config.scrub_interval.saturating_sub(took)).await;
    }
}

async fn scrub_one(registry: &Arc<PartitionRegistry>, id: TopicPartition) -> u64 {
    let (mut cursor, mut bytes) = (ScrubCursor::default(), 0);
    loop {
        let Some(partition) = registry.get(id) else { return bytes };
        let Some((start, end)) = partition.durable_bounds() else { return bytes };
        if start >= end {
            return bytes;
        }
        let checked = threads::spawn_blocking(move || partition.check(cursor, end, SCRUB_STEP_BYTES)).await;
        let Ok(Some(ScrubProgress { next, bytes: read, .. })) = checked else { return bytes };
        bytes += read;
        registry.node.gauges.scrubbed(read);
        tokio::time::sleep(pace(read, registry.node.config.scrub_bytes_per_second)).await;
        match next {
            Some(next) => cursor = next,
            None => return bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::PartitionError;
    use crate::testing::{Replica, batch, flip, image, three};
    use highwater_config::topic::Durability;
    use highwater_metadata::intent::{IntentError, SubmitFuture};
    use parking_lot::Mutex;

    /// So many messages that the queue does not run dry while this test stalls.
    const EVENTS: usize = 200_000;

    /// Gives every report the same answer, and keeps the reports.
    struct Controller {
        answer: Result<(), IntentError>,
        told: Mutex<Vec<Intent>>,
    }

    impl ControllerChannel for Controller {
        fn submit(&self, intent: Intent, _: Duration) -> SubmitFuture<'_> {
            self.told.lock().push(intent);
            let results = vec![self.answer.clone()];
            Box::pin(async move { Ok(IntentAnswer::Results(results)) })
        }
    }

    async fn until(what: &str, mut is: impl FnMut() -> bool) {
        let end = clock::now() + Duration::from_secs(10);
        while !is() {
            assert!(clock::now() < end, "never: {what}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Starts a leader whose second record is damaged, and a read that finds the damage.
    async fn damaged(answer: Result<(), IntentError>) -> (Replica, Arc<Controller>, tokio::task::JoinHandle<()>) {
        let [mut one, two, three] = three(Durability::PageCache);
        for value in ["a", "b", "c"] {
            one.partition.append(&batch(&[value]), 1).unwrap();
        }
        two.catch_up(&one).await;
        three.catch_up(&one).await;
        flip(&one.partition, 1, true);
        let integrity_events = std::mem::replace(&mut one.integrity_events, mpsc::unbounded_channel().1);
        let controller = Arc::new(Controller { answer, told: Mutex::default() });
        let task = tokio::spawn(watch_over(one.node.clone(), controller.clone(), integrity_events));
        one.partition.suspect(Offset(1));
        until("the damage is known", || one.node.gauges.damaged() == 1).await;
        until("the damage is reported", || !controller.told.lock().is_empty()).await;
        (one, controller, task)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn damage_is_reported_until_the_replica_has_left_the_isr() {
        let (one, controller, task) = damaged(Ok(())).await;
        match &controller.told.lock()[0] {
            Intent::ReportDamage { broker: BrokerId(1), reports, .. } => {
                assert_eq!((reports[0].from, reports[0].leader_epoch), (Offset(1), LeaderEpoch(0)));
            }
            other => panic!("{other:?}"),
        }
        // A lost answer does no harm, because damage is reported until the image shows the outcome.
        until("the damage is reported again", || controller.told.lock().len() >= 2).await;
        one.show(&image(2, &[2, 3], 1, 1, None));
        assert_eq!(one.end(), 3, "the log is truncated only once the replica follows");
        let position = one.partition.position(LeaderEpoch(1)).expect("the follower fetches the damaged range");
        assert_eq!((position.offset, one.node.gauges.damaged()), (Offset(1), 1));
        // The new leader's log differs from there on, so the records behind the damage are of no use.
        one.partition.on_diverging(LeaderEpoch(1), (LeaderEpoch(0), Offset(1))).unwrap();
        assert_eq!((one.end(), one.node.gauges.damaged()), (1, 0), "the log is truncated at the damage");
        let told = controller.told.lock().len();
        tokio::time::sleep(REPORT_INTERVAL * 2).await;
        assert!(controller.told.lock().len() <= told + 1, "repaired damage is no longer reported");
        task.abort();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn many_suspicions_do_not_stop_the_reports() {
        let (one, controller, task) = damaged(Ok(())).await;
        let other = Replica::new(1, Durability::PageCache);
        // Each message that waits holds the partition.
        let held = Arc::strong_count(&other.partition) + 2;
        let mut told = controller.told.lock().len();
        let end = clock::now() + Duration::from_secs(30);
        // Messages wait all the time, more than anybody could check one by one.
        while controller.told.lock().len() < told + 2 {
            assert!(clock::now() < end, "damage is no longer reported while suspicions come");
            let waiting = Arc::strong_count(&other.partition).saturating_sub(held);
            if waiting == 0 {
                // Reports made while no message waited do not count.
                told = controller.told.lock().len();
            }
            let suspect = || IntegrityEvent::Suspect(other.partition.clone(), SuspectRange::at(Offset(0)));
            (waiting..EVENTS).for_each(|_| one.queues.send_integrity_event(suspect()));
            tokio::task::yield_now().await;
        }
        task.abort();
    }

    #[tokio::test]
    async fn a_partition_is_checked_once_at_a_time_and_at_a_limited_rate() {
        let one = Replica::new(1, Durability::PageCache);
        one.show(&image(1, &[1, 2, 3], 0, 0, None));
        one.partition.append(&batch(&["a"]), 1).unwrap();
        let mut suspicions = Suspicions::new(SCRUB_COST_MIN);
        (0..1_000).for_each(|_| suspicions.add(&one.partition, SuspectRange::at(Offset(0))));
        assert_eq!(suspicions.queue.len(), 1);
        let before = clock::now();
        suspicions.step().await;
        assert_eq!(suspicions.next_at(), None, "the suspicion was checked");
        assert!(suspicions.next_at >= before + Duration::from_secs(1), "the least time of a step at that rate");
        suspicions.add(&one.partition, SuspectRange::at(Offset(0)));
        assert_eq!(suspicions.queue.len(), 1, "suspected again");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_damaged_replica_without_others_serves_its_intact_records() {
        let refusal = IntentError::Metadata(MetadataError::NoOtherReplica(BrokerId(1)));
        let (one, _controller, task) = damaged(Err(refusal)).await;
        let is_lost = || {
            one.partition.on_damage_answer(&Err(MetadataError::NoOtherReplica(BrokerId(1)).into()));
            matches!(one.consume(1), Err(PartitionError::Damaged { alone: true, .. }))
        };
        until("the damage is known", || matches!(one.consume(1), Err(PartitionError::Damaged { .. }))).await;
        for broker in [2, 3] {
            assert!(!is_lost(), "broker {broker} may have the record");
            one.partition.read(&crate::testing::first_fetch(broker, i64::MAX, 0)).unwrap();
        }
        assert!(is_lost());
        assert!(!one.consume(0).unwrap().is_empty());
        assert_eq!(one.end(), 3);
        task.abort();
    }
}
