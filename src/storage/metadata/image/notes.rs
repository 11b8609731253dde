//! The facts that the controller keeps for itself, such as the topics that the balancer leaves alone.

use super::root::Image;
use highwater_proto::metadata::{Notes, NotesChange};
use std::sync::Arc;

impl Image {
    pub(super) fn change_notes(&mut self, change: &NotesChange) {
        let notes = Arc::make_mut(&mut self.notes);
        notes.balances_by_default |= change.marks_new_cluster;
        notes.derives_producer_ids |= change.marks_new_cluster;
        notes.apply_until_ms = change.apply_until_ms.unwrap_or(notes.apply_until_ms);
        change.holds_until_ms.iter().for_each(|(topic, until_ms)| set_hold(notes, topic, *until_ms));
    }
}

pub(super) fn set_hold(notes: &mut Notes, topic: &str, until_ms: i64) {
    match until_ms {
        0 => notes.holds_until_ms.remove(topic),
        _ => notes.holds_until_ms.insert(topic.to_string(), until_ms),
    };
}
