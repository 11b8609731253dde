//! The configs of a schedule topic, whose records go to another topic when they are due.

use super::declare::*;

configs! {
    TOPIC_CONFIGS: Topic;
    /// The longest delay that a record of a schedule topic may ask for.
    DELAY_MAX: i64 = define("highwater.schedule.delay.max.ms", "3024000000", at_least(0));
    /// A schedule topic keeps its due records, and delivers none.
    PAUSED: bool = define("highwater.schedule.paused", "false", BOOLEAN);
    /// Makes a new topic a schedule topic: each record goes to the named topic when it is due. Retention does not
    /// apply to it. The target can be changed later, but not added or removed.
    TARGET: String = define("highwater.schedule.target", "", TEXT);
}

/// The target among a topic's own configs. Other topics describe it as empty, and clients may set that value again.
pub fn target_in<'a, T: AsRef<str> + ?Sized + 'a>(own: impl FnOnce(&str) -> Option<&'a T>) -> Option<&'a str> {
    own(TARGET.name()).map(T::as_ref).filter(|target| !target.is_empty())
}

pub fn is_topic_config(name: &str) -> bool {
    TOPIC_CONFIGS.iter().any(|definition| definition.name == name)
}
