//! Holds back the source's configs that would make a copy delete more records.
//!
//! A source that has lost records may have lost changes of its configs too, and the copy then has those records alone.
//! So such configs wait until the source is known to continue every partition, and until its own hold on
//! deletions has ended. A protected copy never takes them.

use super::configs::{self, ConfigPlan};
use super::context::SyncContext;
use super::error::SyncError;
use crate::source::client::Source;
use crate::source::metadata::SourceMetadata;
use crate::source::offsets::OffsetQuery;
use highwater_config::schedule;
use highwater_config::topic::{CLEANUP_POLICY, MIN_COMPACTION_LAG, RETENTION_BYTES, RETENTION_MS};
use highwater_ids::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};

type ConfigValues = BTreeMap<String, String>;

/// Changes the `plans` of existing copies that must keep their records. Returns a problem for each of those topics.
/// `metadata` must be older than the plans, because the configs are corrected before a hold ends.
pub(super) async fn hold_back(
    context: &SyncContext,
    source: &Source,
    metadata: &SourceMetadata,
    plans: &mut BTreeMap<String, ConfigPlan>,
    defaults: &BTreeMap<&'static str, String>,
) -> Result<BTreeMap<String, String>, SyncError> {
    let image = context.quorum.image();
    let mut stricter = Vec::new();
    for (name, plan) in plans.iter_mut().filter(|(name, plan)| !configs::changes(&image, name, plan).is_empty()) {
        let present = image.configs.of_topic(name);
        let kept = lenient(|config| {
            [present.get(config), plan.values.get(config)]
                .map(|own| own.or(defaults.get(config)).cloned().unwrap_or_default())
        });
        if !kept.is_empty() && image.schedule_target(name).is_none() {
            stricter.push((name, plan, kept));
        }
    }
    let mut problems = BTreeMap::new();
    if stricter.is_empty() {
        return Ok(problems);
    }
    let names = Vec::from_iter(stricter.iter().map(|(name, ..)| name.to_string()));
    let doubted = doubted_topics(context, source, &names).await?;
    for (name, plan, kept) in stricter {
        let reason = match image.is_protected(name) {
            true => {
                "the topic is protected here; set highwater.protected=false here, or change them at the source. The \
                 copy still deletes the records that expire or are purged there, unless you pause it"
            }
            false if metadata.holds(name) => {
                "its deletions are on hold; correct the configs there, and run `highwater cluster hold release` there"
            }
            false if doubted.contains(name) => "the source is not known to have all copied records",
            false => continue,
        };
        plan.values.extend(kept);
        problems
            .insert(name.clone(), format!("the source's configs would delete more records, and wait while {reason}"));
    }
    Ok(problems)
}

/// Makes a new copy of a held topic keep every record, also after a failover. It has no configs of its own to keep.
/// [`hold_back`] lets the source's configs follow once the hold has ended.
pub(super) fn keep_everything(plan: &mut ConfigPlan) {
    if plan.values.get(schedule::TARGET.name()).is_none_or(String::is_empty) {
        let kept = [(CLEANUP_POLICY.name(), "delete"), (RETENTION_MS.name(), "-1"), (RETENTION_BYTES.name(), "-1")];
        plan.values.extend(kept.map(|(name, value)| (name.to_string(), value.to_string())));
    }
}

/// Returns the values that must replace planned ones, so that the copy keeps each record that the present or the
/// planned configs keep. The present ones alone would not do: they may expire a topic that is now compacted.
/// `both` returns the present and the planned value of a config.
fn lenient(both: impl Fn(&str) -> [String; 2]) -> ConfigValues {
    let ([old_policy, new_policy], mut kept) = (both(CLEANUP_POLICY.name()), ConfigValues::new());
    let begins_compaction = new_policy.contains("compact") && !old_policy.contains("compact");
    for name in [RETENTION_MS.name(), RETENTION_BYTES.name()] {
        let limit = |value: &str, policy: &str| value.parse::<u64>().ok().filter(|_| policy.contains("delete"));
        let [old, new] = both(name);
        let (old, new) = (limit(&old, &old_policy), limit(&new, &new_policy));
        let longer = old.zip(new).map(|(old, new)| old.max(new));
        if longer != new || begins_compaction {
            kept.insert(name.into(), longer.map_or_else(|| "-1".into(), |limit| limit.to_string()));
        }
    }
    let [old_lag, new_lag] = both(MIN_COMPACTION_LAG.name()).map(|lag| lag.parse::<u64>().unwrap_or(0));
    if begins_compaction {
        kept.insert(CLEANUP_POLICY.name().into(), old_policy);
    } else if new_policy.contains("compact") && new_lag < old_lag {
        kept.insert(MIN_COMPACTION_LAG.name().into(), old_lag.to_string());
    }
    kept
}

/// Returns the topics with a partition that is stopped, or was not compared in the source's present leader epoch.
async fn doubted_topics(
    context: &SyncContext,
    source: &Source,
    names: &[String],
) -> Result<BTreeSet<String>, SyncError> {
    let (image, mut ids, mut asked) = (context.quorum.image(), Vec::new(), Vec::new());
    for topic in names.iter().filter_map(|name| image.topic_by_name(name)) {
        for number in (0..).take(topic.partitions.len()) {
            ids.push(TopicPartition::new(topic.id, number));
            asked.push((topic.name.clone(), number));
        }
    }
    // Our ends are read first, so that a source which has their records cannot end below them.
    let logs = context.groups.readable(ids.clone()).await;
    let metadata = source.metadata(Some(names)).await?;
    let ends = source.offsets(&metadata, &asked, OffsetQuery::End).await;
    let mut doubted = BTreeSet::new();
    for ((id, (name, number)), end) in ids.into_iter().zip(asked).zip(ends) {
        let epoch = metadata.leader(&name, number).ok().map(|(_, epoch)| epoch);
        let is_continued = logs.get(&id).is_some_and(|log| {
            let is_compared = log.source_epoch.is_none() || log.source_epoch == epoch;
            log.start == log.end || (is_compared && end.is_ok_and(|end| end >= log.end))
        });
        let is_troubled = image.mirrors.partition(id).is_some_and(|it| it.fault.is_some())
            || image.mirrors.topics.get(&id.topic).is_some_and(|it| it.needs_new_copy)
            || metadata.has_replaced(&image, &name);
        doubted.extend((!is_continued || is_troubled || metadata.holds(&name)).then_some(name));
    }
    Ok(doubted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_the_records_that_either_config_keeps() {
        let names = [CLEANUP_POLICY.name(), RETENTION_MS.name(), MIN_COMPACTION_LAG.name()];
        let values = |text: &str| {
            ConfigValues::from_iter(names.map(String::from).into_iter().zip(text.split(' ').map(String::from)))
        };
        for (present, planned, expected) in [
            ("delete 5 0", "delete 9 0", "delete 9 0"),
            ("delete 9 0", "delete 5 0", "delete 9 0"),
            ("delete -1 0", "delete 5 0", "delete -1 0"),
            ("delete 5 0", "compact 5 0", "delete -1 0"),
            ("compact 5 0", "delete 5 0", "delete -1 0"),
            ("compact 9 7", "compact 5 0", "compact 5 7"),
        ] {
            let mut result = values(planned);
            result.extend(lenient(|name| [present, planned].map(|text| values(text).remove(name).unwrap_or_default())));
            assert_eq!(names.map(|name| result[name].as_str()).join(" "), expected, "{present} to {planned}");
        }
    }
}
