//! The facts that the controller keeps for itself, such as the topics that the balancer leaves alone.
//!
//! Below feature level 5 they are stored as configs of a broker that cannot exist, because releases 0.3 and 0.4 read
//! and write them there. The image then mirrors those configs in [`Notes`], so that readers need not know.

use super::root::Image;
use crate::command::{Command, ConfigChange, ConfigResource};
use crate::levels::Feature;
use highwater_ids::BrokerId;
use highwater_proto::metadata::{Notes, NotesChange, change};
use std::sync::Arc;

/// The place of the notes below level 5. No broker has this id, so no client sees or changes them.
pub const NOTES_AS_CONFIGS: ConfigResource = ConfigResource::Broker(BrokerId(-1));

const BALANCES_BY_DEFAULT: &str = "balance.default";
const DERIVES_PRODUCER_IDS: &str = "producer.ids.derived";
const APPLY: &str = "balance.apply";
/// Followed by a topic's id.
const HOLD: &str = "balance.hold.";

impl Image {
    /// Returns the command that changes the notes, in the form that the level allows.
    pub fn notes_command(&self, change: NotesChange) -> Command {
        if self.allows(Feature::Sections) {
            return Command::from(change::Kind::Notes(change));
        }
        let time = |until_ms: i64| (until_ms != 0).then(|| until_ms.to_string());
        let flags = [BALANCES_BY_DEFAULT, DERIVES_PRODUCER_IDS].into_iter().filter(|_| change.marks_new_cluster);
        let flags = flags.map(|name| (name.to_string(), Some("on".to_string())));
        let apply = change.apply_until_ms.map(|until_ms| (APPLY.to_string(), time(until_ms)));
        let holds = change.holds_until_ms.iter().map(|(topic, until_ms)| (format!("{HOLD}{topic}"), time(*until_ms)));
        let set = flags.chain(apply).chain(holds).collect();
        Command::SetConfigs { changes: vec![ConfigChange { resource: NOTES_AS_CONFIGS, set }] }
    }

    pub(super) fn change_notes(&mut self, change: &NotesChange) {
        let notes = Arc::make_mut(&mut self.notes);
        notes.balances_by_default |= change.marks_new_cluster;
        notes.derives_producer_ids |= change.marks_new_cluster;
        notes.apply_until_ms = change.apply_until_ms.unwrap_or(notes.apply_until_ms);
        change.holds_until_ms.iter().for_each(|(topic, until_ms)| set_hold(notes, topic, *until_ms));
    }

    /// Takes over notes in the form of configs. `None` deletes one.
    pub(super) fn read_notes<'a>(&mut self, configs: impl IntoIterator<Item = (&'a String, Option<&'a String>)>) {
        let notes = Arc::make_mut(&mut self.notes);
        for (name, value) in configs {
            let time_ms = value.and_then(|value| value.parse().ok()).unwrap_or(0);
            match (name.as_str(), name.strip_prefix(HOLD)) {
                (BALANCES_BY_DEFAULT, _) => notes.balances_by_default = value.is_some(),
                (DERIVES_PRODUCER_IDS, _) => notes.derives_producer_ids = value.is_some(),
                (APPLY, _) => notes.apply_until_ms = time_ms,
                (_, Some(topic)) => set_hold(notes, topic, time_ms),
                _ => {}
            }
        }
    }
}

fn set_hold(notes: &mut Notes, topic: &str, until_ms: i64) {
    match until_ms {
        0 => notes.holds_until_ms.remove(topic),
        _ => notes.holds_until_ms.insert(topic.to_string(), until_ms),
    };
}
