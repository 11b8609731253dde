//! Share partitions and schedules as their leader sees them, in the messages of the admin API.

use highwater_metadata::image::Image;
use highwater_proto::admin::{BlockingRecord, LedQueue, QueueCounts, Schedule};
use highwater_schedule::types::ScheduleStatistics;
use highwater_share::types::{Blocker, ShareStatistics};
use highwater_text::words::duration;
use std::time::Duration;

/// Most transactions end sooner.
const HELD_WARNING: Duration = Duration::from_secs(3);

pub(crate) fn queue(led: ShareStatistics) -> LedQueue {
    let ShareStatistics { waiting, locked, archiving, redelivered, dead, deferred, blocked, holdup, .. } = led;
    let (topic, partition) = (led.topic.to_string(), led.partition.partition);
    let blocker = |Blocker { offset, state, delivery_count, blocked, orphaned_for }| BlockingRecord {
        topic: topic.clone(),
        partition,
        offset: offset.0,
        state: state.to_string(),
        delivery_count: delivery_count.into(),
        blocked,
        orphaned_lock_ms: orphaned_for.map(|left| left.as_millis() as u64),
    };
    // The holdup is older than the counts.
    let counts = QueueCounts {
        waiting,
        locked,
        archiving,
        redelivered,
        dead,
        deferred,
        blocked,
        oldest_deferred_ms: holdup.oldest_deferred_ms.filter(|_| deferred > 0),
        oldest_blocked_ms: holdup.oldest_blocked_ms.filter(|_| blocked > 0),
        next_retry_in_ms: led.next_retry_in.map(|wait| wait.as_millis() as u64),
        blocker: holdup.blocker.filter(|_| blocked > 0).map(blocker),
        stalled_partitions: led.is_stalled.into(),
        key_problem: led.key_problem,
        ..QueueCounts::default()
    };
    LedQueue {
        group: led.group.to_string(),
        topic,
        partition,
        counts: Some(counts),
        dead_letter_error: led.dead_letter_error,
        redrive_problem: led.redrive_problem,
    }
}

pub(crate) fn schedule(led: ScheduleStatistics, image: &Image) -> Schedule {
    let held = format!(
        "An open transaction has held back the records of {}-{} from offset {} on for {}; they are not counted.",
        led.topic,
        led.partition.partition,
        led.uncounted.start,
        duration(led.held_for.as_millis() as u64)
    );
    Schedule {
        target: image.schedule_target(&led.topic).unwrap_or_default().to_string(),
        topic: led.topic.to_string(),
        partition: led.partition.partition,
        scheduled: led.scheduled.unwrap_or(0),
        unknown: led.scheduled.is_none(),
        next_due_ms: led.next_due_ms,
        oldest_ms: led.oldest_ms,
        late_ms: led.late.as_millis() as u64,
        paused: led.is_paused,
        problem: led.problem,
        warning: (led.held_for >= HELD_WARNING).then_some(held),
        uncounted: led.scheduled.map_or(0, |_| led.uncounted.end.0.abs_diff(led.uncounted.start.0)),
    }
}

/// Returns a sentence for the operator if a schedule topic and its target have different numbers of partitions.
pub(crate) fn partition_mismatch(image: &Image, topic: &str, target: &str) -> Option<String> {
    let [own, other] = [topic, target].map(|name| image.topic_by_name(name).map(|found| found.partitions.len()));
    let (own, other) = own.zip(other).filter(|(own, other)| own != other)?;
    Some(format!(
        "The schedule topic {topic} has {own} partitions, and its target {target} has {other}, so a delayed record may \
         reach another partition than its key has there."
    ))
}

/// Returns a sentence for the operator if only the schedule topic is backed up.
pub(crate) fn target_without_backup(image: &Image, topic: &str, target: &str) -> Option<String> {
    (image.configs.is_uploading(topic) && !image.configs.is_uploading(target)).then(|| {
        format!(
            "The target {target} has no backup, so {topic} keeps the delivered records until {target} deletes them, or \
             for a week if it has no retention. A restore delivers them all again. Make {target} tiered too."
        )
    })
}
