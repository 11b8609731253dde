//! Configs, features and the cluster's id.

use super::Change;
use super::transition::Decision;
use crate::command::*;
use crate::event::Event;
use crate::image::configs::CLIENT_METRICS_FEATURE;
use crate::image::old_formats::{LEVEL_5, NOTES_AS_CONFIGS};
use crate::image::topics::Topic;
use crate::levels::{Feature, LEVEL_FEATURE, Level};
use highwater_config::topic::{DURABILITY, MIN_INSYNC_REPLICAS};
use highwater_ids::*;
use std::sync::Arc;

impl Change<'_> {
    pub(super) fn set_configs(&mut self, changes: &[ConfigChange]) -> Answer {
        Answer::Configs(changes.iter().map(|change| self.set_config(change)).collect())
    }

    fn set_config(&mut self, change: &ConfigChange) -> Result<(), MetadataError> {
        if let ConfigResource::Topic(name) = &change.resource
            && !self.image.topic_ids.contains_key(name)
        {
            return Err(MetadataError::UnknownTopic);
        }
        if change.resource == NOTES_AS_CONFIGS {
            self.image.read_notes(change.set.iter().map(|(name, value)| (name, value.as_ref())));
            // The command may have been made just before the level rose.
            if !self.image.is_below_level_5() {
                return Ok(());
            }
        }
        self.image.check_protected_tiering(change)?;
        let mut configs = self.image.configs.clone();
        configs.change(&change.resource, change.set.iter().map(|(name, value)| (name, value.as_ref())));
        let leaving: Vec<TopicId> = if change.set.contains_key(DURABILITY.name()) {
            let leaves =
                |topic: &Topic| self.image.configs.is_page_cache(&topic.name) && !configs.is_page_cache(&topic.name);
            self.topics_of(&change.resource).filter(|topic| leaves(topic)).map(|topic| topic.id).collect()
        } else {
            Vec::new()
        };
        self.check_all_led(&leaving)?;
        let (before, after) = (self.image.configs.of(&change.resource), configs.of(&change.resource));
        if let ConfigResource::Topic(name) = &change.resource
            && self.image.configs.is_tiered(name)
            && !configs.is_tiered(name)
            && let Some(id) = self.image.topic_ids.get(name).copied()
        {
            self.end_tiering(id);
        }
        self.image.remember_flows(&change.resource);
        self.image.configs = configs;
        if matches!(change.resource, ConfigResource::ClientMetrics(_)) {
            self.image.features.insert(CLIENT_METRICS_FEATURE.to_string(), 1);
        }
        leaving.into_iter().for_each(|id| self.leave_page_cache(id));
        // A request that replaces all configs also names those that keep their values.
        let names: Vec<String> =
            change.set.keys().filter(|name| before.get(*name) != after.get(*name)).cloned().collect();
        if !names.is_empty() && change.resource != NOTES_AS_CONFIGS {
            self.events.push(Event::ConfigChanged { resource: change.resource.clone(), names });
        }
        if change.set.contains_key(MIN_INSYNC_REPLICAS.name()) {
            let ids: Vec<TopicId> = self.topics_of(&change.resource).map(|topic| topic.id).collect();
            ids.into_iter().for_each(|id| self.recheck_elr(id));
        }
        Ok(())
    }

    /// The topics that the resource's topic configs apply to.
    fn topics_of(&self, resource: &ConfigResource) -> Box<dyn Iterator<Item = &Arc<Topic>> + '_> {
        match resource {
            ConfigResource::Topic(name) => Box::new(self.image.topic_by_name(name).into_iter()),
            ConfigResource::BrokerDefault => Box::new(self.image.topics.values()),
            ConfigResource::Broker(_) | ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => {
                Box::new(std::iter::empty())
            }
        }
    }

    /// Refuses to switch topics from page-cache to sync while a partition has no leader (replication.md, rule 9). After
    /// the switch, replicas are trusted after a power loss. In-sync replicas write out their page caches when they hear
    /// of it. A replica that is away may hold acknowledged records in its page cache only. If it is the last one,
    /// nobody could tell, so the change has to wait for it.
    fn check_all_led(&self, leaving: &[TopicId]) -> Result<(), MetadataError> {
        for topic in leaving.iter().filter_map(|id| self.image.topic(*id)) {
            if let Some(number) = topic.partitions.iter().position(|partition| partition.leader.is_none()) {
                return Err(MetadataError::Invalid(format!(
                    "{DURABILITY} of topic {} cannot leave page-cache now: partition {number} has no leader, and its last \
                     replica may hold acked records in memory only; bring it back first",
                    topic.name
                )));
            }
        }
        Ok(())
    }

    /// Ends the page-cache mode of a topic's partitions. Replicas that are away are not eligible any more. A new leader
    /// epoch begins, because the followers' ends that the leader knows may lie in their page caches.
    fn leave_page_cache(&mut self, id: TopicId) {
        let count = self.image.topic(id).map_or(0, |topic| topic.partitions.len());
        for number in (0..).take(count) {
            let partition_id = TopicPartition::new(id, number);
            self.change_partition(partition_id, ElectionReason::Durability, |image, _, old| {
                let away: Vec<BrokerId> = old.elr.iter().copied().filter(|b| !image.is_alive(*b)).collect();
                Some(Decision { lost: away, begins_epoch: true, ..Decision::new(old.isr.clone(), old.leader) })
            });
        }
    }

    /// Applies rule 8 of replication.md after min.insync.replicas changed. If the ISR is large enough now, the high
    /// watermark moves again without the replicas in the ELR. So they must lose their eligibility in this same command.
    fn recheck_elr(&mut self, id: TopicId) {
        let count = self.image.topic(id).map_or(0, |topic| topic.partitions.len());
        for number in (0..).take(count) {
            let partition_id = TopicPartition::new(id, number);
            self.change_partition(partition_id, ElectionReason::Preferred, |_, _, old| {
                (!old.elr.is_empty() || old.reassignment.is_some()).then(|| Decision::new(old.isr.clone(), old.leader))
            });
        }
    }

    pub(super) fn finalize_feature(&mut self, name: &str, level: i16) -> Answer {
        if name == LEVEL_FEATURE {
            if !self.image.is_below_level_5() && Level(level) <= self.image.level() {
                return Answer::Done;
            }
            if Level(level) >= LEVEL_5 {
                self.image.configs.overrides.remove(&NOTES_AS_CONFIGS);
            }
            if Level(level).has(Feature::Forks) {
                self.image.store_earlier_forks();
            }
        }
        self.image.features.insert(name.to_string(), level);
        self.events.push(Event::FeatureFinalized { name: name.to_string(), level });
        Answer::Done
    }

    pub(super) fn form_cluster(&mut self, cluster_id: ClusterId) -> Result<Answer, MetadataError> {
        let current = self.image.cluster_id;
        if current == ClusterId::default() {
            self.image.cluster_id = cluster_id;
        } else if current != cluster_id {
            return Err(MetadataError::Invalid(format!("the cluster has the id {current} already")));
        }
        Ok(Answer::Done)
    }
}
