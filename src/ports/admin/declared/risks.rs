//! Describes the changes that lose nothing now, but may later. The need for consent must not depend on the moment of the plan.

use highwater_config::broker::BrokerConfigs;
use highwater_config::share::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, OFFSET_RESET, OffsetReset};
use highwater_config::storage::{CLEANER_BACKOFF, CLEANER_ENABLE, CLEANER_RATE, CLEANER_THREADS};
use highwater_config::topic::UNCLEAN_LEADER_ELECTION;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::losses::LossyChange;
use highwater_proto::admin::{Loss, LossKind};
use highwater_text::words::{counted, named};

/// A change of configs, with the images before and after it.
struct Comparison<'a> {
    old: &'a Image,
    new: Image,
    resource: &'a ConfigResource,
}

pub(super) fn of_change(image: &Image, file: &BrokerConfigs, change: &LossyChange) -> Vec<Loss> {
    match change {
        LossyChange::Configs(change) => of_configs(image, file, change),
        LossyChange::Delete(id) => Vec::from_iter(image.topic(*id).map(|topic| {
            loss(LossKind::Records, format!("this deletes topic {}, which has no records now", topic.name))
        })),
        LossyChange::Purge(..) => Vec::new(),
    }
}

pub(super) fn of_password(image: &Image, user: &str) -> Option<Loss> {
    let principal = Principal::user(user);
    let count = image.access.tokens.values().filter(|it| it.owner == principal || it.requester == principal).count();
    let ends_tokens = count > 0 && image.access.users.contains_key(user);
    ends_tokens.then(|| loss(LossKind::Dependent, format!("this ends {}", counted(count as u64, "delegation token"))))
}

/// Returns a refusal if a partition takes writes now, and would have too few replicas in sync after the change.
pub(super) fn stopped_writes(image: &Image, change: &ConfigChange) -> Option<String> {
    let comparison = Comparison::new(image, change);
    let topics = comparison.topics(|name| {
        image.topic_by_name(name).into_iter().flat_map(|topic| &topic.partitions).any(|partition| {
            let needed = |image: &Image| image.effective_min_isr(name, partition.counted_replicas());
            (needed(image)..needed(&comparison.new)).contains(&partition.isr.len())
        })
    })?;
    Some(format!("this min.insync.replicas would stop the writes to {topics}; retry once more replicas are in sync"))
}

fn of_configs(image: &Image, file: &BrokerConfigs, change: &ConfigChange) -> Vec<Loss> {
    let comparison = Comparison::new(image, change);
    if let ConfigResource::Group(group) = &change.resource {
        return comparison.of_group(group);
    }
    let (old, new) = (&image.configs, &comparison.new.configs);
    let stricter = image.stricter_retentions(file, change);
    let stricter = Vec::from_iter(stricter.iter().map(|(topic, _)| &topic.name));
    let compacted = comparison.topics(|name| comparison.compacts_earlier(file, name));
    let unclean =
        comparison.topics(|name| new.is_on(name, UNCLEAN_LEADER_ELECTION) && !old.is_on(name, UNCLEAN_LEADER_ELECTION));
    let unsynced = comparison.topics(|name| new.is_page_cache(name) && !old.is_page_cache(name));
    let losses = [
        (!stricter.is_empty()).then(|| {
            let topics = named("topic", &stricter);
            loss(LossKind::Retention, format!("{topics} will keep fewer records; none of them is due yet"))
        }),
        compacted.map(|it| {
            loss(LossKind::Retention, format!("compaction will delete old values or tombstones of {it} earlier"))
        }),
        unclean.map(|it| loss(LossKind::Records, format!("an election in {it} may lose acknowledged records"))),
        unsynced.map(|it| loss(LossKind::Records, format!("a power cut may lose acknowledged records of {it}"))),
    ];
    losses.into_iter().flatten().collect()
}

impl<'a> Comparison<'a> {
    fn new(old: &'a Image, change: &'a ConfigChange) -> Comparison<'a> {
        let mut new = old.clone();
        new.configs.change(&change.resource, change.set.iter().map(|(name, value)| (name, value.as_ref())));
        Comparison { old, new, resource: &change.resource }
    }

    /// Names the selected topics among those that the change reaches.
    fn topics(&self, is_selected: impl Fn(&str) -> bool) -> Option<String> {
        let mut names = match self.resource {
            ConfigResource::Topic(name) => vec![name],
            ConfigResource::Group(_) => Vec::new(),
            _ => self.old.topic_ids.keys().filter(|name| !is_internal(name)).collect(),
        };
        names.retain(|name| is_selected(name));
        (!names.is_empty()).then(|| named("topic", &names))
    }

    /// Also counts the configs that only decide when the cleaner runs, because people hold compaction off with them.
    fn compacts_earlier(&self, file: &BrokerConfigs, topic: &str) -> bool {
        self.old.brokers.keys().any(|broker| {
            let layers = [self.old, &self.new].map(|image| ConfigLayers::new(&image.configs, file, *broker));
            let [old, new] = layers.each_ref().map(|layers| layers.topic_config(topic));
            let [did_run, runs] = layers.each_ref().map(|it| it.get(CLEANER_ENABLE) && it.get(CLEANER_THREADS) > 0);
            let is_earlier = (runs && !did_run)
                || layers[1].get(CLEANER_RATE) > layers[0].get(CLEANER_RATE)
                || layers[1].get(CLEANER_BACKOFF) < layers[0].get(CLEANER_BACKOFF)
                || new.min_compaction_lag_ms < old.min_compaction_lag_ms
                || new.max_compaction_lag_ms < old.max_compaction_lag_ms
                || new.delete_retention_ms < old.delete_retention_ms
                || new.min_cleanable_dirty_ratio < old.min_cleanable_dirty_ratio
                || new.segment_ms < old.segment_ms
                || new.segment_jitter_ms > old.segment_jitter_ms
                || new.segment_index_bytes < old.segment_index_bytes
                || new.segment_bytes < old.segment_bytes;
            new.compact && is_earlier
        })
    }

    fn of_group(&self, group: &str) -> Vec<Loss> {
        let [old, new] = [self.old, &self.new].map(|image| image.configs.own_of_group(group));
        let ends = |name: &str, is_on: fn(&str) -> bool| old(name).is_some_and(is_on) && !new(name).is_some_and(is_on);
        let [old_reach_ms, new_reach_ms] = [old, new].map(|own| match OFFSET_RESET.stored_or_default(own) {
            OffsetReset::Earliest => i64::MAX,
            OffsetReset::ByDuration { ms } => ms,
            OffsetReset::Latest => 0,
        });
        let skips = new_reach_ms < old_reach_ms;
        let losses = [
            skips.then_some((
                LossKind::Jobs,
                "the group may skip the waiting jobs of a partition that it has not read yet",
            )),
            ends(DEAD_LETTER_TOPIC.name(), |topic| !topic.is_empty()).then_some((
                LossKind::DeadLetters,
                "the group's next dead records get no letter, so no redrive finds them",
            )),
            ends(DEAD_LETTER_COPY.name(), |value| value == "true")
                .then_some((LossKind::DeadLetters, "the group's next dead letters hold no copy of their record")),
        ];
        losses.into_iter().flatten().map(|(kind, text)| loss(kind, text.into())).collect()
    }
}

fn loss(kind: LossKind, description: String) -> Loss {
    Loss { kind: kind.into(), records: Some(0), description }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::access::credential::DelegationToken;
    use std::collections::BTreeMap;

    #[test]
    fn a_new_password_is_a_loss_only_for_a_user_with_tokens() {
        let mut image = Image::default();
        image.access.users.extend(["owner", "requester", "renewer"].map(|name| (name.to_string(), BTreeMap::new())));
        let token = DelegationToken {
            id: "t".into(),
            owner: Principal::user("owner"),
            requester: Principal::user("requester"),
            renewers: vec![Principal::user("renewer")],
            issued_ms: 0,
            expiry_ms: 1,
            expiry_max_ms: 1,
        };
        image.access.tokens.insert(token.id.clone(), token);
        assert_eq!(
            ["owner", "requester", "renewer"].map(|user| of_password(&image, user).is_some()),
            [true, true, false]
        );
    }
}
