//! Events in words for people and as JSON for programs.

use super::json;
use super::output::list;
use highwater_proto::admin::event::Kind;
use highwater_proto::admin::{ElectionReason, Event, FenceReason};
use highwater_text::escape::escaped;
use highwater_text::times;
use serde_json::{Value, json};

pub mod watcher;

fn fence_words(reason: FenceReason) -> &'static str {
    match reason {
        FenceReason::Unspecified => "for an unknown reason",
        FenceReason::SessionExpired => "session expired",
        FenceReason::ConnectionLost => "connection lost",
        FenceReason::Shutdown => "stopped",
        FenceReason::Restarted => "restarted",
    }
}

fn election_words(reason: ElectionReason, fence: FenceReason) -> String {
    match reason {
        ElectionReason::Unspecified => "for an unknown reason".to_string(),
        ElectionReason::Created => "created".to_string(),
        ElectionReason::Fenced => format!("leader fenced: {}", fence_words(fence)),
        ElectionReason::Shutdown => "leader stops".to_string(),
        ElectionReason::Preferred => "back to the preferred replica".to_string(),
        ElectionReason::Returned => "a replica came back".to_string(),
        ElectionReason::Unclean => "unclean: acked records may be lost".to_string(),
        ElectionReason::Reassigned => "replicas moved".to_string(),
        ElectionReason::Drained => "leader is drained or unfit".to_string(),
        ElectionReason::Damaged => "a replica is damaged".to_string(),
        ElectionReason::Durability => "the topic left page-cache mode".to_string(),
        ElectionReason::Mirror => "mirroring began or ended".to_string(),
    }
}

fn node(id: Option<i32>) -> String {
    id.map_or_else(|| "none".to_string(), |id| id.to_string())
}

/// Describes an event in one line, without its time and index.
pub fn words(event: &Event) -> String {
    let Some(kind) = &event.kind else {
        return "an event that this version of highwater does not know".to_string();
    };
    match kind {
        Kind::BrokerRegistered(e) => {
            let how = if e.restarted { "again" } else { "for the first time" };
            format!("broker {} registered {how} (epoch {})", e.broker, e.epoch)
        }
        Kind::BrokerFenced(e) => format!("broker {} fenced: {}", e.broker, fence_words(e.reason())),
        Kind::BrokerUnfenced(e) => format!("broker {} unfenced", e.broker),
        Kind::BrokerShuttingDown(e) => format!("broker {} hands over leadership before it stops", e.broker),
        Kind::BrokerUnregistered(e) => format!("broker {} removed", e.broker),
        Kind::TopicCreated(e) => format!("topic {} created with {} partitions", e.topic, e.partitions),
        Kind::TopicDeleted(e) => format!("topic {} deleted", e.topic),
        Kind::PartitionsAdded(e) => format!("topic {} grew from {} to {} partitions", e.topic, e.from, e.to),
        Kind::LeaderElected(e) => format!(
            "leader of {}-{} elected: {} → {} (epoch {}, {})",
            e.topic,
            e.partition,
            node(e.old_leader),
            node(e.new_leader),
            e.leader_epoch,
            election_words(e.reason(), e.fence_reason())
        ),
        Kind::IsrChanged(e) => {
            let elr = if e.elr.is_empty() { String::new() } else { format!(", eligible {}", list(&e.elr)) };
            format!("ISR of {}-{}: {} → {}{elr}", e.topic, e.partition, list(&e.old_isr), list(&e.new_isr))
        }
        Kind::ConfigChanged(e) => format!("config of {} changed: {}", e.resource, e.names.join(", ")),
        Kind::GroupChanged(e) => format!("group {}: generation {}, {} members", e.group, e.generation, e.members),
        Kind::FeatureFinalized(e) => format!("feature {} is now {}", e.name, e.level),
        Kind::ReplicaDamaged(e) => format!(
            "broker {}'s replica of {}-{} is damaged from offset {} on, and is being repaired",
            e.broker, e.topic, e.partition, e.from_offset
        ),
        Kind::MirrorChanged(e) if e.topic.is_empty() => format!("link {} {}", e.link, e.state),
        Kind::MirrorChanged(e) => format!("topic {} of link {} is {}", e.topic, e.link, e.state),
        Kind::ControllerElected(e) => format!("controller elected: {} (term {})", node(e.controller), e.term),
        Kind::ReassignmentBegan(e) => {
            format!("move of {}-{} began: {} → {}", e.topic, e.partition, list(&e.from), list(&e.to))
        }
        Kind::ReassignmentCompleted(e) => {
            format!("move of {}-{} completed: replicas {}", e.topic, e.partition, list(&e.replicas))
        }
        Kind::ReassignmentCancelled(e) => {
            format!("move of {}-{} cancelled: replicas {}", e.topic, e.partition, list(&e.replicas))
        }
        Kind::BrokerDraining(e) if e.draining => format!("broker {} is drained", e.broker),
        Kind::BrokerDraining(e) => format!("broker {} is no longer drained", e.broker),
    }
}

/// Formats events as lines with their time, their Raft index and a description. A line with the date precedes the first
/// event of another day.
pub(crate) struct EventLines {
    day: String,
    /// True while events from before the watch are being read.
    is_past: bool,
}

impl EventLines {
    pub(crate) fn new(is_past: bool, now_ms: i64) -> EventLines {
        EventLines { day: times::day_and_time(now_ms).0, is_past }
    }

    pub(crate) fn line(&mut self, index: u64, event: &Event, now_ms: i64) -> String {
        let words = escaped(&words(event)).into_owned();
        // A node may not know the time. A new event happens now; the time of an old one is not known.
        let Some(at_ms) = event.at_ms.or((!self.is_past).then_some(now_ms)) else {
            return format!("--:--:-- {index:>6} {words}");
        };
        let (day, time) = times::day_and_time(at_ms);
        let line = format!("{time} {index:>6} {words}");
        if day == self.day {
            return line;
        }
        self.day.clone_from(&day);
        format!("{day}\n{line}")
    }

    /// Notes that all events from before the watch have been read.
    pub(crate) fn reached_now(&mut self) {
        self.is_past = false;
    }
}

/// Returns an object with `index`, `event`, `at_ms` and the event's fields, named as in the admin API.
pub fn to_json(index: u64, event: &Event) -> Value {
    let kinds = json::of(event);
    let kind = kinds.as_object().into_iter().flatten().find(|(_, fields)| fields.is_object());
    let (name, mut object) = kind.map_or(("unknown", json!({})), |(name, fields)| (name, fields.clone()));
    // A newer node may give a reason that this release lacks.
    for key in ["reason", "fence_reason"] {
        if object.get(key).is_some_and(Value::is_null) {
            object[key] = json!("unspecified");
        }
    }
    if name == "leader_elected" && object["reason"] != "fenced" {
        object["fence_reason"] = Value::Null;
    }
    (object["index"], object["event"], object["at_ms"]) = (json!(index), json!(name), json!(event.at_ms));
    object
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::{BrokerUnfenced, LeaderElected};

    #[test]
    fn an_election_shows_old_and_new_leader_and_the_reason() {
        let event = Event {
            kind: Some(Kind::LeaderElected(LeaderElected {
                topic: "orders".into(),
                topic_id: "id".into(),
                partition: 3,
                old_leader: Some(2),
                new_leader: Some(1),
                leader_epoch: 7,
                reason: ElectionReason::Fenced.into(),
                fence_reason: FenceReason::ConnectionLost.into(),
            })),
            at_ms: Some(1_000),
        };
        let line = words(&event);
        assert_eq!(line, "leader of orders-3 elected: 2 → 1 (epoch 7, leader fenced: connection lost)");
        let object = to_json(9, &event);
        assert_eq!(object["event"], "leader_elected");
        assert_eq!((object["index"].as_u64(), object["new_leader"].as_i64()), (Some(9), Some(1)));
        assert_eq!((&object["reason"], &object["fence_reason"]), (&json!("fenced"), &json!("connection_lost")));
        assert_eq!(object["at_ms"], 1_000);
    }

    #[test]
    fn a_past_event_is_shown_with_its_own_time() {
        const DAY_MS: i64 = 86_400_000;
        let event = |at_ms| Event { kind: Some(Kind::BrokerUnfenced(BrokerUnfenced { broker: 1, epoch: 2 })), at_ms };
        let now_ms = 20_000 * DAY_MS + 7_000;
        let mut lines = EventLines::new(true, now_ms);
        let mut line = |at_ms| lines.line(5, &event(at_ms), now_ms);
        let words = "     5 broker 1 unfenced";
        assert_eq!(line(Some(now_ms - DAY_MS)), format!("2024-10-03\n00:00:07 {words}"));
        assert_eq!(line(Some(now_ms - DAY_MS + 1_000)), format!("00:00:08 {words}"));
        assert_eq!(line(None), format!("--:--:-- {words}"), "the time is not known");
        assert_eq!(line(Some(now_ms)), format!("2024-10-04\n00:00:07 {words}"));
        lines.reached_now();
        assert_eq!(lines.line(5, &event(None), now_ms), format!("00:00:07 {words}"));
    }
}
