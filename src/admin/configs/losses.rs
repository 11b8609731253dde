//! Finds the records that a topic would lose to inherited configs, once its own are unset.

use highwater_config::node::NodeConfig;
use highwater_config::topic::TopicConfig;
use highwater_group::coordinator::Coordinator;
use highwater_group::log_ends::{LogEnds, Question};
use highwater_ids::TopicPartition;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::clock;

/// Returns a sentence for each loss. `groups` asks the leaders; a node that is no broker has none.
pub(crate) async fn of_unset(
    image: &Image,
    node: &NodeConfig,
    groups: Option<&Coordinator>,
    name: &str,
    unset: &[String],
) -> Vec<String> {
    let Some(topic) = image.topic_by_name(name) else { return Vec::new() };
    let mut configs = image.configs.clone();
    if let Some(own) = configs.overrides.get_mut(&ConfigResource::Topic(name.to_string())) {
        for config in unset {
            own.remove(config);
        }
    }
    let [before, after] = [&image.configs, &configs]
        .map(|configs| ConfigLayers::new(configs, &node.kafka, node.node_id).topic_config(name));
    let tighter = |limit_of: fn(&TopicConfig) -> i64| {
        let in_force = |config: &TopicConfig| Some(limit_of(config)).filter(|limit| config.delete && *limit >= 0);
        in_force(&after).filter(|new| in_force(&before).is_none_or(|old| *new < old))
    };
    let (retention_ms, retention_bytes) =
        (tighter(|config| config.retention_ms), tighter(|config| config.retention_bytes));
    let becomes_compacted = after.compact && !before.compact;
    if retention_ms.is_none() && retention_bytes.is_none() && !becomes_compacted {
        return Vec::new();
    }

    let offsets_at = Vec::from_iter(retention_ms.map(|ms| clock::wall_ms().saturating_sub(ms).max(0)));
    let question =
        |index| Question { offsets_at: offsets_at.clone(), ..Question::of(TopicPartition::new(topic.id, index)) };
    let ends = match groups {
        Some(groups) => groups.log_ends((0..).take(topic.partitions.len()).map(question).collect()).await,
        None => Default::default(),
    };
    let is_known = ends.len() == topic.partitions.len();
    let may_have_records = !is_known || ends.values().any(|ends| ends.log_end > ends.log_start);
    let expired =
        |ends: &LogEnds| (ends.offsets.first().copied().flatten().unwrap_or(ends.log_end) - ends.log_start).max(0);
    let by_time = retention_ms.and_then(|ms| match ends.values().map(expired).sum::<i64>() {
        _ if !is_known => Some(format!("retention.ms={ms} deletes older records; not all leaders told their number")),
        0 => None,
        records => Some(format!("retention.ms={ms} deletes up to {records} records that are older")),
    });
    let by_size =
        retention_bytes.map(|bytes| format!("retention.bytes={bytes} deletes the oldest records of larger partitions"));
    let by_key = becomes_compacted.then(|| "compaction deletes all but the newest record of each key".to_string());
    by_time.into_iter().chain(by_size.into_iter().chain(by_key).filter(|_| may_have_records)).collect()
}
