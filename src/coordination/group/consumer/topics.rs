//! Follows the topics that were created, deleted or given more partitions.

use super::group::Group;
use super::regex::Pattern;
use super::target;
use crate::effect::Effect;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_ids::TopicId;
use highwater_metadata::group_change::RebalanceReason;
use imbl::ordmap::DiffItem;
use std::collections::BTreeMap;

impl Group {
    /// Starts a rebalance if subscribed topics were created or deleted, or got more partitions.
    pub(crate) fn topics_changed(&mut self, now: Millis) -> Vec<Effect> {
        if self.core.end_error.is_some() {
            return Vec::new();
        }
        let gone = if self.core.may_grow { self.update_patterns() } else { BTreeMap::new() };
        if self.members.is_empty() {
            return Vec::new();
        }
        let partition_counts =
            target::partition_counts(&self.members, &self.patterns, &self.core.image).within(self.counts_max());
        if let Some(topic) = partition_counts.difference(&self.partition_counts) {
            let name =
                self.core.image.topic(topic).map(|topic| topic.name.clone()).or_else(|| gone.get(&topic).cloned());
            self.partition_counts = partition_counts;
            self.core.add_cause(RebalanceReason::PartitionsChanged(name.unwrap_or_else(|| topic.to_string())));
        }
        // Continue even if no topic changed, because a restored group may already need a new epoch.
        self.process_changes(now);
        self.core.take_effects()
    }

    /// Updates the topics of each pattern with those created and deleted since the last call. Returns the names of the
    /// deleted topics.
    fn update_patterns(&mut self) -> BTreeMap<TopicId, String> {
        // An empty group keeps no patterns. The next member's pattern is resolved when it joins.
        self.drop_unused_patterns();
        let seen = std::mem::replace(&mut self.seen, self.core.image.topic_ids.clone());
        let (mut came, mut gone) = (Vec::new(), BTreeMap::new());
        for change in seen.diff(&self.seen) {
            let (old, new) = match change {
                DiffItem::Add(name, id) => (None, Some((name, id))),
                DiffItem::Update { old, new } => (Some(old), Some(new)),
                DiffItem::Remove(name, id) => (Some((name, id)), None),
            };
            gone.extend(old.map(|(name, id)| (*id, name.clone())));
            came.extend(new);
        }
        for (text, topics) in &mut self.patterns {
            topics.retain(|topic| !gone.contains_key(topic));
            // Patterns are compiled again each time. Compiled ones are large, and clients could make the broker keep
            // many of them.
            if !came.is_empty()
                && let Ok(pattern) = Pattern::recompile(text)
            {
                topics.extend(pattern.among(came.iter().copied()));
            }
        }
        gone
    }
}
